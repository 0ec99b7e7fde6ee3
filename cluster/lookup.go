package cluster

import (
	"net/netip"
	"slices"
	"time"
)

const (
	// lookupSoon is how often a name of Join is looked up that has no address yet. Look-ups overlap, because a silent
	// name server holds each of them for seconds.
	lookupSoon = 200 * time.Millisecond
	// lookupEvery is how often a name is looked up when all is well.
	lookupEvery = 10 * time.Second
	// absentWait is how long a name must be missing from DNS before the node concludes that no seed runs. The records
	// of a service appear a moment after its pods.
	absentWait = 4 * time.Second
)

// lookup is an entry of Config.Join with its addresses. Guarded by Cluster.mu, except for the seed.
type lookup struct {
	seed
	addrs  []netip.AddrPort // from the last success, so a DNS outage does not shrink the cluster
	usable []netip.AddrPort // the addresses of one IP family
	asOf   time.Time        // when the newest finished look-up began
	failed bool             // that look-up failed
	absent time.Time        // since when DNS lacks the name; zero: it exists, or is unknown
}

// longAbsent reports whether DNS has lacked the name for at least absentWait.
func (l *lookup) longAbsent() bool { return !l.absent.IsZero() && time.Since(l.absent) >= absentWait }

// seedAddrs lists the distinct addresses of Join, without the one that this node announces. Called with mu held.
func (c *Cluster) seedAddrs() []netip.AddrPort {
	var all []netip.AddrPort
	for _, l := range c.lookups {
		all = append(all, l.usable...)
	}
	slices.SortFunc(all, netip.AddrPort.Compare)
	return slices.DeleteFunc(slices.Compact(all), func(a netip.AddrPort) bool { return a == c.Addr() })
}

// lookupLoop keeps one entry of Join resolved.
func (c *Cluster) lookupLoop(l *lookup) {
	var last time.Time
	for {
		c.mu.Lock()
		pause := searchEvery
		if len(l.addrs) == 0 && !l.longAbsent() {
			pause = lookupSoon
		}
		// A member that was just lost may come back under this name at another address.
		recentLoss := time.Since(c.fastSearchAt) < lookupEvery
		unresolved := len(l.addrs) == 0 || l.failed
		due := unresolved || recentLoss || time.Since(last) >= lookupEvery
		c.mu.Unlock()
		if due {
			last = time.Now()
			c.spawn(func() { c.lookUp(l) })
		}
		if l.addr.IsValid() {
			pause = lookupEvery // the entry is an address, so only the host's IP families can change
		}
		if !c.sleep(pause) {
			return
		}
	}
}

// lookUp resolves one entry of Join once, and records the result.
func (c *Cluster) lookUp(l *lookup) {
	began := time.Now()
	addrs, err := l.resolve(c.ctx, c.cfg.Resolver)
	isName := !l.addr.IsValid()
	if len(addrs) > 0 && isName && c.choosesAddress() {
		c.checkAddress(addrs)
	}
	usable := c.usable(addrs)
	c.mu.Lock()
	defer c.mu.Unlock()
	// Look-ups overlap. An older one counts only if it has succeeded where the newer one has failed.
	repairsFailure := err == nil && l.failed
	outdated := began.Before(l.asOf) && !repairsFailure
	if c.ctx.Err() != nil || outdated {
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
		c.counters.lookupErrors.Add(1)
		c.warn("lookup "+l.text, "cluster: looking up seeds", "join", l.text, "error", err)
	} else {
		c.setAddrs(l, addrs, usable)
	}
	c.refreshView()
	wake(c.progress)
}

// setAddrs records the addresses of a successful look-up. Called with mu held.
func (c *Cluster) setAddrs(l *lookup, addrs, usable []netip.AddrPort) {
	appeared := len(l.addrs) == 0 && len(addrs) > 0
	if appeared {
		c.speedUpSearch()
		if len(usable) == 0 {
			c.log.Warn("cluster: a seed is left out: this node does not use its IP version", "join", l.text)
		}
	}
	l.addrs = addrs
	l.usable = usable
}

// usable picks one family from the addresses of a name, so that a host with IPv4 and IPv6 counts once. It prefers the
// family that this node announces: every member must have that one. The other family needs a socket and an address.
func (c *Cluster) usable(addrs []netip.AddrPort) []netip.AddrPort {
	four := c.Addr().Addr().Is4()
	own := slices.DeleteFunc(slices.Clone(addrs), func(a netip.AddrPort) bool { return a.Addr().Is4() != four })
	dualStack := c.bind == netip.IPv6Unspecified()
	if len(own) > 0 || len(addrs) == 0 || !dualStack {
		return own
	}
	if addrs[0].Addr().IsLoopback() || hasFamily(c.cfg.host, !four) {
		return addrs
	}
	return nil
}
