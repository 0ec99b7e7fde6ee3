package nodeconfig

import (
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"sync"
)

// CheckListen checks an address to listen on. An empty host means all interfaces.
func CheckListen(s string) error {
	_, _, err := SplitAddress(s)
	return err
}

// hostName matches labels with dots between them. The last label is no number, so 10.0.0.256 does not match.
var hostName = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(\w[\w-]{0,62}\.)*(\d+-|\d*[A-Za-z_])[\w-]*\.?$`)
})

// SplitAddress reads host:port.
func SplitAddress(s string) (host string, port uint64, err error) {
	host, digits, err := net.SplitHostPort(s)
	if err != nil {
		return "", 0, fmt.Errorf("%q is not host:port: write an address such as 127.0.0.1:8080, or [::1]:8080 for IPv6",
			s)
	}
	if port, err = strconv.ParseUint(digits, 10, 16); err != nil {
		return "", 0, fmt.Errorf("%q has no port from 0 to 65535 after the colon", s)
	}
	ip, _ := netip.ParseAddr(host)
	isName := len(host) <= 254 && hostName().MatchString(host)
	inBrackets := strings.HasPrefix(s, "[")
	switch {
	case host == "*":
		err = fmt.Errorf("%q is not an address: write 0.0.0.0:%d to listen on all interfaces", s, port)
	case ip.IsMulticast():
		err = fmt.Errorf("%q is a multicast address: write the address of one machine", s)
	case ip.IsValid():
	case inBrackets, host != "" && !isName:
		err = fmt.Errorf("%q is not an address: write an IP address or a host name before the port", s)
	}
	return host, port, err
}

// splitPeer reads the address of a node, whose port may be left out.
func splitPeer(s string) (host string, port uint64, err error) {
	if !strings.Contains(s, ":") || strings.HasSuffix(s, "]") {
		s += ":7946"
	}
	return SplitAddress(s)
}

func checkAdvertise(s string) error {
	if s == "" {
		return nil
	}
	address := s
	if ip, _ := netip.ParseAddr(s); ip.Is6() { // without a port it needs no brackets
		address = "[" + s + "]"
	}
	host, _, err := splitPeer(address)
	if err != nil || IsWildcard(host) {
		return fmt.Errorf("%q is not an address: write host or host:port, as the other nodes reach this one", s)
	}
	return nil
}

func checkJoin(s string) error {
	if name, ok := strings.CutPrefix(s, "dns+srv://"); ok && hostName().MatchString(name) {
		return nil
	}
	host, port, err := splitPeer(s)
	if err != nil || host == "" || port == 0 {
		return fmt.Errorf("%q is not an address: write host:port, a host name, or dns+srv://name", s)
	}
	return nil
}

// IsWildcard reports whether a host stands for all interfaces.
func IsWildcard(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }
