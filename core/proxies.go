package core

import (
	"fmt"
	"log/slog"
	"slices"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/internal/lib/clientip"
)

// Proxies finds the clients of HTTP requests, for all rule sets of a node.
type Proxies struct {
	*clientip.Resolver
	// Unknown is true if the node is probably behind a load balancer, and nobody has said whether it is.
	Unknown bool
}

// Proxies returns the node's current proxies.
func (n *Node) Proxies() Proxies { return n.proxies.Load().(Proxies) }

// SetProxies replaces the proxies, for the rule sets that are built afterwards. A rule set that is in use keeps its
// proxies, so a reload of the server changes the rules and their proxies in one step.
func (n *Node) SetProxies(p Proxies) { n.proxies.Store(p) }

// ClientResolver returns a resolver for TrustedProxies, ClientHeader and IPv6Prefix, which warns to log.
func (c Config) ClientResolver(log *slog.Logger) (*clientip.Resolver, error) {
	trust, err := clientip.ParseTrust(c.TrustedProxies)
	if err != nil {
		return nil, fmt.Errorf("%w: TrustedProxies: %w", cluster.ErrConfig, err)
	}
	trust.Header, trust.IPv6Prefix, trust.Logger = c.ClientHeader, c.IPv6Prefix, log
	r, err := clientip.New(trust)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", cluster.ErrConfig, err)
	}
	return r, nil
}

func (c Config) proxies() (Proxies, error) {
	r, err := c.ClientResolver(c.Logger)
	return Proxies{Resolver: r, Unknown: c.spansHosts() && len(c.TrustedProxies) == 0}, err
}

// spansHosts reports whether the node's cluster reaches beyond loopback. Join and Advertise do not matter, because a
// node that is bound to loopback can neither join another host nor advertise another kind of address.
func (c Config) spansHosts() bool {
	hasRemoteAddress := IsRemote(c.Bind) || slices.ContainsFunc(c.Servers, IsRemote)
	return c.Transport == nil && hasRemoteAddress
}
