package cluster

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// A node that listens on all interfaces chooses the address that it announces, and chooses again while it runs.
//
// memberlist refuses a known name at a new address. So it keeps the first address for ever, the metadata carries the
// present one, and the transport redirects what memberlist sends. The process keeps its name and its incarnation.

const (
	// addressEvery is how often the announced address is checked.
	addressEvery = time.Second
	// maxRoutes bounds the seeds whose routes one check looks up.
	maxRoutes = 16
)

// host is the network of the machine.
type host interface {
	// addrs lists the addresses of the interfaces that are up, except those for containers and virtual machines.
	addrs() []netip.Addr
	// source is the address that a packet to an address would come from. It is not valid without a route.
	source(to netip.Addr) netip.Addr
}

type thisHost struct{}

// guestInterfaces are prefixes of interfaces that lead to containers and virtual machines. Many hosts have the same
// addresses there.
var guestInterfaces = []string{
	"docker", "br-", "bridge", "veth", "virbr", "vmnet", "vboxnet", "cni", "podman", "lxc", "lxd", "flannel", "cali",
}

func (thisHost) addrs() (all []netip.Addr) {
	interfaces, _ := net.Interfaces() // After an error, the routes alone decide.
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
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(to, DefaultPort))) // sends nothing
	if err != nil {
		return netip.Addr{}
	}
	defer func() { _ = conn.Close() }()
	return conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
}

// hasFamily says whether a host has an IPv4 or IPv6 address that other hosts can reach.
func hasFamily(h host, four bool) bool {
	return slices.ContainsFunc(h.addrs(), func(a netip.Addr) bool { return a.IsGlobalUnicast() && a.Is4() == four })
}

func filter(addrs []netip.Addr, keep func(netip.Addr) bool) []netip.Addr {
	return slices.DeleteFunc(slices.Clone(addrs), func(a netip.Addr) bool { return !keep(a) })
}

// announceable keeps the addresses at which other hosts can reach a socket bound to bind. IPv4 goes before IPv6.
func announceable(bind netip.Addr, addrs ...netip.Addr) []netip.Addr {
	addrs = filter(addrs, netip.Addr.IsGlobalUnicast)
	if four := filter(addrs, netip.Addr.Is4); len(four) > 0 || bind.Is4() {
		return four
	}
	return addrs
}

// chooseAddress picks the address to announce: an own address among the seeds, else the source of a route to them,
// else a guess. It keeps current where that is as good as any other. With an error it may still give a candidate.
func chooseAddress(h host, bind, current netip.Addr, seeds []netip.Addr) (netip.Addr, error) {
	own := h.addrs()
	best := announceable(bind, filter(own, func(a netip.Addr) bool { return slices.Contains(seeds, a) })...)
	if len(best) == 0 {
		best = announceable(bind, routeSources(h, seeds)...)
	}
	switch {
	case slices.Contains(best, current):
		return current, nil
	case len(best) > 0:
		return best[0], nil
	case slices.Contains(own, current):
		return current, nil
	}
	return guessAddress(h, bind, own)
}

// routeSources lists the own addresses from which packets to the seeds would come.
func routeSources(h host, seeds []netip.Addr) (sources []netip.Addr) {
	seeds = slices.SortedFunc(slices.Values(seeds), netip.Addr.Compare) // name servers shuffle their answers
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

// guessAddress is for a node without seeds. A private address goes before a public one, then the default route decides.
func guessAddress(h host, bind netip.Addr, own []netip.Addr) (netip.Addr, error) {
	// These two are reserved for documentation, so only a default route leads there.
	routed := []netip.Addr{h.source(netip.MustParseAddr("198.51.100.1")), h.source(netip.MustParseAddr("2001:db8::1"))}
	private := announceable(bind, filter(slices.Concat(routed, own), netip.Addr.IsPrivate)...)
	switch {
	case len(private) > 1 && !slices.Contains(routed, private[0]):
		return private[0], fmt.Errorf("this host has several private addresses, %v", private)
	case len(private) > 0:
		return private[0], nil
	}
	if public := announceable(bind, routed...); len(public) > 0 {
		return public[0], nil
	}
	err := errors.New("this host has no private address, no route to a seed and no default route")
	if public := announceable(bind, own...); len(public) > 0 {
		return public[0], err
	}
	return netip.Addr{}, err
}

// firstAddress chooses before any name of Join is resolved. With such a name a doubtful choice is no error, because
// the node chooses again before it contacts the name's addresses.
func firstAddress(c Config, bind netip.Addr) (netip.Addr, error) {
	var seeds []netip.Addr
	for _, text := range c.Join {
		if s, _ := parseSeed(text); s.addr.IsValid() {
			seeds = append(seeds, s.addr.Addr())
		}
	}
	ip, err := chooseAddress(c.host, bind, netip.Addr{}, seeds)
	if ip.IsValid() && len(seeds) < len(c.Join) {
		return ip, nil
	}
	return ip, err
}

// choosesAddress says that the settings leave the announced address open.
func (c *Cluster) choosesAddress() bool { return c.bind.IsUnspecified() && c.cfg.Advertise == "" }

func (c *Cluster) addressLoop() {
	for c.choosesAddress() && c.sleep(addressEvery) {
		c.checkAddress(nil)
	}
}

// checkAddress announces another address if the present one is gone or is not the way to the seeds. fresh are seeds
// that a look-up has just brought.
func (c *Cluster) checkAddress(fresh []netip.AddrPort) {
	c.choosing.lock()
	defer c.choosing.unlock()
	all := slices.Clone(fresh)
	c.mu.Lock()
	for _, l := range c.lookups {
		all = append(all, l.addrs...)
	}
	c.mu.Unlock()
	var seeds []netip.Addr
	for _, a := range all {
		seeds = append(seeds, a.Addr())
	}
	old := c.Addr()
	ip, err := chooseAddress(c.cfg.host, c.bind, old.Addr(), seeds)
	if err != nil {
		c.mu.Lock()
		c.warn("address", "cluster: this node's address is gone, and no other one fits", "address", old, "error", err)
		c.mu.Unlock()
	} else if ip != old.Addr() {
		c.move(netip.AddrPortFrom(ip, old.Port()))
	}
}

// move announces a new address.
func (c *Cluster) move(to netip.AddrPort) {
	old := c.addr.Swap(&to)
	c.setMeta(func(m *meta) {
		m.Moves++
		m.Addr = to.String()
		c.speedUpSearch()
	})
	if c.ready.Load() {
		c.log.Warn("cluster: this node's address has changed, announcing the new one", "was", *old, "address", to)
		c.broadcastMeta()
	}
}

// noteMove takes a process's new address from its metadata, unless a later address is known. A proof of death from the
// old address no longer counts. Called with mu held.
func (c *Cluster) noteMove(name string, t *processInfo, m *meta) {
	to, _ := netip.ParseAddrPort(m.Addr)
	if m.Moves <= t.moves || !to.IsValid() {
		return
	}
	wire := wireName(name, t.proc)
	if p := c.peers[t.proc]; p != nil && p.meta.State == active {
		c.log.Info("cluster: a member has a new address", "node", name, "was", t.addr(), "address", to)
	}
	t.at.Store(&to)
	t.moves = m.Moves
	t.since = time.Now()
	t.died = time.Time{}
	c.transport.AddRedirect(wire, to)
	c.refreshView()
}
