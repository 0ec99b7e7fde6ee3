package cluster

import (
	"context"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/internal/lib/chans"
)

const (
	// lookupRetryInterval is how often a name in Join is resolved while it has no address. Lookups overlap, because an
	// unresponsive DNS server blocks each one for seconds.
	lookupRetryInterval = 200 * time.Millisecond
	// extraLookupTimeout bounds a lookup that overlaps another, since each holds sockets or a thread. It only replaces
	// a lost query, while the first one waits for the other name servers.
	extraLookupTimeout = 3 * time.Second
	// lookupInterval is how often a name is resolved in the steady state.
	lookupInterval = 10 * time.Second
	// absentTimeout is how long a name must be missing from DNS before the node concludes that no seed is running. A
	// service's records appear shortly after its pods.
	absentTimeout = 4 * time.Second
)

// lookup is an entry of Config.Join with its addresses. Guarded by Cluster.mu, except for seed and running.
type lookup struct {
	seed
	running atomic.Bool // a lookup with the full lookupTimeout is running

	addrs  []netip.AddrPort // from the last success, so a DNS outage does not shrink the cluster
	usable []netip.AddrPort // the addresses of one IP family
	asOf   time.Time        // when the newest finished lookup started
	failed bool             // that lookup failed
	absent time.Time        // when DNS first reported the name missing; zero if it exists or is unknown
}

// longAbsent reports whether the name has been missing from DNS for at least absentTimeout.
func (l *lookup) longAbsent() bool {
	return !l.absent.IsZero() && time.Since(l.absent) >= absentTimeout
}

// seedAddrs returns the distinct addresses of Join, except this node's own. Called with mu held.
func (g *gossip) seedAddrs() []netip.AddrPort {
	var all []netip.AddrPort
	for _, l := range g.lookups {
		all = append(all, l.usable...)
	}
	slices.SortFunc(all, netip.AddrPort.Compare)
	return slices.DeleteFunc(slices.Compact(all), func(a netip.AddrPort) bool { return a == g.Addr() })
}

// MissingSeeds returns the entries of Config.Join that have no usable address, or one at which this node has found
// neither itself nor a peer.
func (c *Cluster) MissingSeeds() (entries []string) {
	g := c.gossip
	if g == nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	missing := map[netip.AddrPort]bool{}
	for _, a := range g.seedAddrs() {
		proc := g.endpointAt(a).proc
		found := proc == process(g.inc) || g.aliveLocked(proc)
		missing[a] = !found
	}
	for _, l := range g.lookups {
		if len(l.usable) == 0 || slices.ContainsFunc(l.usable, func(a netip.AddrPort) bool { return missing[a] }) {
			entries = append(entries, l.text)
		}
	}
	return entries
}

// lookupLoop keeps one entry of Join resolved.
func (g *gossip) lookupLoop(l *lookup) {
	var last time.Time
	for {
		g.mu.Lock()
		pause := searchInterval
		if len(l.addrs) == 0 && !l.longAbsent() {
			pause = lookupRetryInterval
		}
		// A member that was just lost may come back under this name at another address.
		recentLoss := time.Since(g.fastSearchAt) < lookupInterval
		unresolved := len(l.addrs) == 0 || l.failed
		due := unresolved || recentLoss || time.Since(last) >= lookupInterval
		g.mu.Unlock()
		if due {
			last = time.Now()
			g.spawn(func() { g.runLookup(l) })
		}
		if l.addr.IsValid() {
			pause = lookupInterval // the entry is an address, so only the host's IP families can change
		}
		if !g.sleep(pause) {
			return
		}
	}
}

// runLookup resolves one entry of Join once, and records the result.
func (g *gossip) runLookup(l *lookup) {
	began := time.Now()
	ctx := g.ctx
	if l.running.CompareAndSwap(false, true) {
		defer l.running.Store(false)
	} else {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, extraLookupTimeout)
		defer cancel()
	}
	addrs, err := l.resolve(ctx, g.cfg.Resolver)
	// A socket's deadline can pass just before the context ends, so ctx.Err would not tell.
	if end, bounded := ctx.Deadline(); bounded && !time.Now().Before(end) {
		return // the first lookup may still succeed
	}
	isName := !l.addr.IsValid()
	if len(addrs) > 0 && isName && g.choosesAddress() {
		g.checkAddress(addrs)
	}
	usable := g.usable(addrs)
	g.mu.Lock()
	defer g.mu.Unlock()
	// Lookups overlap. An older result is used only if it succeeded and the newer one failed.
	repairsFailure := err == nil && l.failed
	outdated := began.Before(l.asOf) && !repairsFailure
	if g.ctx.Err() != nil || outdated {
		return
	}
	l.asOf = began
	l.failed = err != nil
	mayExist := err != nil && !allNotFound(err)
	if len(addrs) > 0 || mayExist {
		l.absent = time.Time{}
	} else if l.absent.IsZero() {
		l.absent = began
	}
	if err != nil {
		g.counters.lookupErrors.Add(1)
		g.warn("lookup "+l.text, "cluster: seed lookup failed", "join", l.text, "error", err)
	} else {
		g.setAddrs(l, addrs, usable)
	}
	g.refreshView()
	chans.Signal(g.progress)
}

// setAddrs records the addresses of a successful lookup. Called with mu held.
func (g *gossip) setAddrs(l *lookup, addrs, usable []netip.AddrPort) {
	appeared := len(l.addrs) == 0 && len(addrs) > 0
	if appeared {
		g.speedUpSearch()
		if len(usable) == 0 {
			g.log.Warn("cluster: skipping a seed: this node does not use its IP version", "join", l.text)
		}
	}
	l.addrs = addrs
	l.usable = usable
}

// usable picks one IP family from the addresses of a name, so that a dual-stack host counts once. It prefers the family
// that this node advertises, which every member must support. The other family requires a dual-stack socket and a local
// address.
func (g *gossip) usable(addrs []netip.AddrPort) []netip.AddrPort {
	ipv4 := g.Addr().Addr().Is4()
	own := slices.DeleteFunc(slices.Clone(addrs), func(a netip.AddrPort) bool { return a.Addr().Is4() != ipv4 })
	dualStack := g.bind.IsUnspecified()
	if len(own) > 0 || len(addrs) == 0 || !dualStack {
		return own
	}
	if addrs[0].Addr().IsLoopback() || hasFamily(g.cfg.host, !ipv4) {
		return addrs
	}
	return nil
}
