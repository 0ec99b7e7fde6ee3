package config

import (
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
)

// Listener is a TCP address that a node listens on, and the field that sets it.
type Listener struct{ Field, Address string }

// Listeners returns the addresses that the node listens on.
func (c *Config) Listeners() (listeners []Listener) {
	all := []Listener{
		{"http", c.HTTP}, {bindPath, c.Node.Bind}, {redisBindPath, c.Redis.Bind}, {envoyBindPath, c.Envoy.Bind},
	}
	for _, l := range all {
		if l.Address != "" {
			listeners = append(listeners, l)
		}
	}
	return listeners
}

// checkListen checks an address to listen on. An empty host means all interfaces.
func checkListen(s string) error {
	_, _, err := splitAddress(s)
	return err
}

// hostName matches labels with dots between them. The last label is no number, so 10.0.0.256 does not match.
var hostName = regexp.MustCompile(`^(\w[\w-]{0,62}\.)*(\d+-|\d*[A-Za-z_])[\w-]*\.?$`)

// splitAddress reads host:port.
func splitAddress(s string) (host string, port uint64, err error) {
	host, digits, err := net.SplitHostPort(s)
	if err != nil {
		return "", 0, fmt.Errorf("%q is not host:port: write an address such as 127.0.0.1:8080, or [::1]:8080 for IPv6",
			s)
	}
	if port, err = strconv.ParseUint(digits, 10, 16); err != nil {
		return "", 0, fmt.Errorf("%q has no port from 0 to 65535 after the colon", s)
	}
	ip, _ := netip.ParseAddr(host)
	isName := len(host) <= 254 && hostName.MatchString(host)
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
	return splitAddress(s)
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
	if err != nil || isWildcard(host) {
		return fmt.Errorf("%q is not an address: write host or host:port, as the other nodes reach this one", s)
	}
	return nil
}

func checkJoin(s string) error {
	if name, ok := strings.CutPrefix(s, "dns+srv://"); ok && hostName.MatchString(name) {
		return nil
	}
	host, port, err := splitPeer(s)
	if err != nil || host == "" || port == 0 {
		return fmt.Errorf("%q is not an address: write host:port, a host name, or dns+srv://name", s)
	}
	return nil
}

// checkAddresses rejects addresses that are valid alone, but not together.
func (l *loader) checkAddresses() {
	all := l.cfg.Listeners()
	for i := range all {
		for j := range i {
			one, other := all[i], all[j]
			if _, given := l.at[one.Field]; !given { // a default has no place to report
				one, other = other, one
			}
			if overlap(one.Address, other.Address) {
				l.problem(l.at[one.Field], one.Field, "%s needs the same port as %s, %s: choose another port",
					one.Address, other.Field, other.Address)
			}
		}
	}
	if n := &l.cfg.Node; n.Bind != "" && n.Advertise != "" && isLoopback(n.Advertise) != isLoopback(n.Bind) {
		l.problem(l.at[advertisePath], advertisePath,
			"%s cannot lead to bind %s, because only one of them is a loopback address: "+
				"write addresses that other nodes reach", n.Advertise, n.Bind)
	}
}

// overlap reports whether a process cannot listen on both addresses.
func overlap(a, b string) bool {
	hostA, portA, _ := splitAddress(strings.Replace(a, "localhost:", "127.0.0.1:", 1))
	hostB, portB, _ := splitAddress(strings.Replace(b, "localhost:", "127.0.0.1:", 1))
	samePort := portA != 0 && portA == portB
	sameInterface := hostA == hostB || isWildcard(hostA) || isWildcard(hostB)
	return samePort && sameInterface
}

// isWildcard reports whether a host stands for all interfaces.
func isWildcard(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }

func isLoopback(address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = strings.Trim(address, "[]")
	}
	if strings.EqualFold(host, "localhost") {
		return true
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsLoopback()
}
