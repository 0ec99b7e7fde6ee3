package cluster

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/internal/lib/convert"
)

// A node that listens on all interfaces picks the address it advertises, and re-evaluates that choice while it runs.
//
// memberlist rejects a known name at a new address, so it keeps the first address forever. The metadata carries the
// current one, and the transport redirects memberlist's traffic to it. The process keeps its name and incarnation.

const (
	// addressInterval is how often the advertised address is checked.
	addressInterval = time.Second
	// maxRoutes bounds the number of route lookups in one check.
	maxRoutes = 16
)

// host abstracts the machine's network configuration, so that tests can replace it.
type host interface {
	// addrs lists the addresses of the interfaces that are up, except those for containers and virtual machines.
	addrs() []netip.Addr
	// source returns the local address used to reach to, or the zero Addr if there is no route.
	source(to netip.Addr) netip.Addr
}

type thisHost struct{}

// guestInterfaces are name prefixes of container and VM interfaces, whose addresses are not unique across hosts.
var guestInterfaces = []string{
	"docker", "br-", "bridge", "veth", "virbr", "vmnet", "vboxnet", "cni", "podman", "lxc", "lxd", "flannel", "cali",
}

func (thisHost) addrs() (all []netip.Addr) {
	interfaces, _ := net.Interfaces() // on error, rely on the routes alone
	for _, in := range interfaces {
		guests := slices.ContainsFunc(guestInterfaces, func(s string) bool { return strings.HasPrefix(in.Name, s) })
		if guests || in.Flags&net.FlagUp == 0 {
			continue
		}
		addrs, _ := in.Addrs()
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil {
				all = append(all, p.Addr().Unmap())
			}
		}
	}
	return all
}

func (thisHost) source(to netip.Addr) netip.Addr {
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(to, defaultPort))) // sends nothing
	if err != nil {
		return netip.Addr{}
	}
	defer func() { _ = conn.Close() }()
	return conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
}

// hasFamily reports whether a host has a globally routable address of the given IP family.
func hasFamily(h host, ipv4 bool) bool {
	return slices.ContainsFunc(h.addrs(), func(a netip.Addr) bool { return a.IsGlobalUnicast() && a.Is4() == ipv4 })
}

func filter(addrs []netip.Addr, keep func(netip.Addr) bool) []netip.Addr {
	return slices.DeleteFunc(slices.Clone(addrs), func(a netip.Addr) bool { return !keep(a) })
}

// advertisable returns the addresses at which other hosts can reach this one, preferring IPv4.
func advertisable(addrs ...netip.Addr) []netip.Addr {
	addrs = filter(addrs, netip.Addr.IsGlobalUnicast)
	if ipv4 := filter(addrs, netip.Addr.Is4); len(ipv4) > 0 {
		return ipv4
	}
	return addrs
}

// chooseAddress picks the address to advertise: a local address that is listed as a seed, else the source address of a
// route to a seed, else a guess. It keeps current unless there is a better choice. It may return a candidate together
// with an error.
func chooseAddress(h host, current netip.Addr, seeds []netip.Addr) (netip.Addr, error) {
	own := h.addrs()
	best := advertisable(filter(own, func(a netip.Addr) bool { return slices.Contains(seeds, a) })...)
	if len(best) == 0 {
		best = advertisable(routeSources(h, seeds)...)
	}
	switch {
	case slices.Contains(best, current):
		return current, nil
	case len(best) > 0:
		return best[0], nil
	case slices.Contains(own, current):
		return current, nil
	}
	return guessAddress(h, own)
}

// routeSources returns the local addresses used to reach the seeds.
func routeSources(h host, seeds []netip.Addr) (sources []netip.Addr) {
	seeds = slices.SortedFunc(slices.Values(seeds), netip.Addr.Compare) // DNS servers shuffle their records
	for _, s := range seeds {
		if from := h.source(s); from.IsValid() {
			sources = append(sources, from)
		}
		if len(sources) == maxRoutes {
			break
		}
	}
	return sources
}

// guessAddress picks an address for a node without seeds. It prefers private addresses, then the default route.
func guessAddress(h host, own []netip.Addr) (netip.Addr, error) {
	// These addresses are reserved for documentation, so only a default route matches them.
	routed := []netip.Addr{h.source(netip.MustParseAddr("198.51.100.1")), h.source(netip.MustParseAddr("2001:db8::1"))}
	private := advertisable(filter(slices.Concat(routed, own), netip.Addr.IsPrivate)...)
	switch {
	case len(private) > 1 && !slices.Contains(routed, private[0]):
		return private[0], fmt.Errorf("this host has several private addresses, %v", private)
	case len(private) > 0:
		return private[0], nil
	}
	if public := advertisable(routed...); len(public) > 0 {
		return public[0], nil
	}
	err := errors.New("this host has no private address, no route to a seed and no default route")
	if public := advertisable(own...); len(public) > 0 {
		return public[0], err
	}
	return netip.Addr{}, err
}

// firstAddress picks an address before the host names in Join are resolved. If there are any, an ambiguous choice is
// not an error, because the node chooses again before it contacts them.
func firstAddress(c Config) (netip.Addr, error) {
	var seeds []netip.Addr
	for _, text := range c.Join {
		if s, _ := parseSeed("join", text); s.addr.IsValid() {
			seeds = append(seeds, s.addr.Addr())
		}
	}
	ip, err := chooseAddress(c.host, netip.Addr{}, seeds)
	if ip.IsValid() && len(seeds) < len(c.Join) {
		return ip, nil
	}
	return ip, err
}

// choosesAddress reports whether the configuration leaves the advertised address to the node.
func (g *gossip) choosesAddress() bool { return g.bind.IsUnspecified() && g.cfg.Advertise == "" }

func (g *gossip) addressLoop() {
	for g.choosesAddress() && g.sleep(addressInterval) {
		g.checkAddress(nil)
	}
}

// checkAddress switches to another address if the current one is gone or no longer routes to the seeds. fresh holds
// seed addresses that were just resolved and are not recorded yet.
func (g *gossip) checkAddress(fresh []netip.AddrPort) {
	g.addrMu.lock()
	defer g.addrMu.unlock()
	all := slices.Clone(fresh)
	g.mu.Lock()
	for _, l := range g.lookups {
		all = append(all, l.addrs...)
	}
	g.mu.Unlock()
	old := g.Addr()
	ip, err := chooseAddress(g.cfg.host, old.Addr(), convert.All(all, netip.AddrPort.Addr))
	if err != nil {
		g.warn("address", "cluster: advertised address is gone and no replacement was found", "address", old, "error", err)
	} else if ip != old.Addr() {
		g.move(netip.AddrPortFrom(ip, old.Port()))
	}
}

// move advertises a new address.
func (g *gossip) move(to netip.AddrPort) {
	old := g.addr.Swap(&to)
	g.setMeta(func(m *meta) {
		m.Moves++
		m.Addr = to.String()
		g.speedUpSearch()
	})
	if g.ready.Load() {
		g.log.Warn("cluster: local address changed, advertising the new one", "was", *old, "address", to)
		g.broadcastMeta()
	}
}

// noteMove records a process's new address from its metadata, unless a later one is known. This invalidates a proof of
// death obtained at the old address. Called with mu held.
func (g *gossip) noteMove(name string, t *processInfo, m *meta) {
	to, _ := netip.ParseAddrPort(m.Addr)
	if m.Moves <= t.moves || !to.IsValid() {
		return
	}
	wire := wireName(name, t.proc)
	if p := g.peers[t.proc]; p != nil && p.meta.State == active {
		g.log.Info("cluster: a member has a new address", "node", name, "was", t.addr(), "address", to)
	}
	t.at.Store(&to)
	t.moves = m.Moves
	t.since = time.Now()
	t.died = time.Time{}
	g.transport.AddRedirect(wire, to)
	g.refreshView()
}
