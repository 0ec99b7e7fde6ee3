package core

import (
	"fmt"
	"net"
	"net/netip"
	"strings"

	"github.com/jatah-io/jatah/cluster"
)

// ImpliedBind returns the Bind of a peer that has only Join and a secret: all addresses, at the port of the seeds.
//
// It returns "" if that would be a guess, because a guess must not open a port to the network. So the node needs a
// secret, and its seeds must share one port and be beyond loopback.
func (c Config) ImpliedBind() string {
	if c.Clustered() || len(c.Join) == 0 || len(c.Secrets()) == 0 {
		return ""
	}
	port := cluster.SeedPort(c.Join[0])
	for _, seed := range c.Join {
		if port == 0 || cluster.SeedPort(seed) != port || !IsRemote(seed) {
			return ""
		}
	}
	return fmt.Sprint(":", port)
}

// IsRemote reports whether an address is set, and may be reached from or lead to another host. It resolves no name, so
// that the result does not depend on DNS: every name is remote, except localhost and those below it (RFC 6761).
func IsRemote(address string) bool {
	address = strings.TrimSpace(address)
	host := strings.TrimSuffix(strings.ToLower(HostOf(address)), ".")
	ip, _ := netip.ParseAddr(host) // the zero Addr is not a loopback address
	isLoopback := ip.IsLoopback() || host == "localhost" || strings.HasSuffix(host, ".localhost")
	return address != "" && !isLoopback
}

// HostOf returns an address without its port and brackets.
func HostOf(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return strings.Trim(address, "[]")
}
