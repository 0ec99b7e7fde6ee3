package cluster

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/jatah-io/jatah/cluster/internal/transport"
)

// A node searches for seeds and lost members for as long as it runs. memberlist does not: it forgets a dead node after
// half a minute, so a longer split would never heal. The search probes, and exchanges states with any unknown process
// that answers. Probes overlap, because TCP repeats a lost attempt only after a second or more.

const (
	// searchEvery is how often a missing seed is tried. A seed that restarts without Join must be found before it
	// founds a cluster of its own.
	searchEvery = 500 * time.Millisecond
	// fastSearchEvery replaces searchEvery for fastSearchFor after the start and after the loss of a member.
	fastSearchEvery = 100 * time.Millisecond
	fastSearchFor   = 2 * time.Second
	// aliasEvery is how often an address is tried that leads to a known process but is not its own: a second address
	// of its host, or a load balancer.
	aliasEvery = time.Minute
	// A lost member is tried at intervals of its age divided by lostDivisor, up to lostEvery. So a split of two
	// minutes heals within a second even without seeds, and dead addresses cost little.
	lostDivisor = 240
	lostEvery   = 5 * time.Minute
	// maxProbes bounds one round. The other addresses have their turn in the next rounds.
	maxProbes = 32
	// probeTimeout is how long the search waits for an answer.
	probeTimeout = 2 * time.Second
	// exchangeEvery is the time before an exchange of states is repeated that has failed or has not ended.
	exchangeEvery = time.Second
)

// endpoint holds the search's results for one address. Guarded by Cluster.mu.
type endpoint struct {
	outcome transport.Outcome // silent also if the exchange of states failed
	err     error             // of that exchange
	asOf    time.Time         // when the probe with this outcome began
	proc    uint64            // the last process that has answered here

	tried     time.Time // the last probe of the search
	exchanged time.Time // the last exchange, unless it has succeeded
	exchanges int       // under way
}

// speedUpSearch makes the search probe more often for a while. Called with mu held.
func (c *Cluster) speedUpSearch() {
	c.fastSearchAt = time.Now()
	wake(c.search)
}

func (c *Cluster) searchLoop() {
	timer := time.NewTimer(searchEvery)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-c.search:
		case <-c.ctx.Done():
			return
		}
		c.mu.Lock()
		every := searchEvery
		if time.Since(c.fastSearchAt) < fastSearchFor {
			every = fastSearchEvery
		}
		due := c.dueAddresses(time.Now(), every)
		c.mu.Unlock()
		for _, a := range due {
			c.spawn(func() { c.searchAt(a) })
		}
		timer.Reset(every)
	}
}

// searchAt looks for a process at one address. After the start, that counts as an attempt to rejoin.
func (c *Cluster) searchAt(a netip.AddrPort) {
	rejoining := c.ready.Load()
	found := c.handleProbe(c.probe(a, probeTimeout))
	if !rejoining {
		return
	}
	c.counters.rejoins.Add(1)
	if !found {
		c.counters.rejoinErrors.Add(1)
	}
}

// dueAddresses lists the addresses to probe now, and drops the endpoints of no more interest. Called with mu held.
func (c *Cluster) dueAddresses(now time.Time, every time.Duration) (due []netip.AddrPort) {
	if c.meta.State == leaving {
		return nil
	}
	waits := make(map[netip.AddrPort]time.Duration)
	for name, l := range c.lost {
		if !l.left && name != c.cfg.Name {
			waits[l.addr] = min(max(now.Sub(l.since)/lostDivisor, every), lostEvery)
		}
	}
	for _, a := range c.seedAddrs() {
		waits[a] = every
	}
	delete(waits, c.Addr())
	maps.DeleteFunc(c.endpoints, func(a netip.AddrPort, _ *endpoint) bool { return waits[a] == 0 })
	living := map[uint64]netip.AddrPort{process(c.inc): c.Addr()}
	for _, p := range c.peers {
		if p.live() {
			living[p.proc] = p.addr()
		}
	}
	for a, wait := range waits {
		pl := c.endpointAt(a)
		if own, ok := living[pl.proc]; ok && pl.outcome == transport.Answered {
			if own == a {
				continue
			}
			wait = aliasEvery
		}
		if now.Sub(pl.tried) >= wait {
			due = append(due, a)
		}
	}
	slices.SortFunc(due, func(a, b netip.AddrPort) int { return c.endpoints[a].tried.Compare(c.endpoints[b].tried) })
	due = due[:min(len(due), maxProbes)]
	for _, a := range due {
		c.endpoints[a].tried = now
	}
	return due
}

// endpointAt is called with mu held.
func (c *Cluster) endpointAt(a netip.AddrPort) *endpoint {
	if c.endpoints[a] == nil {
		c.endpoints[a] = &endpoint{}
	}
	return c.endpoints[a]
}

// knows says whether a process is this one, or alive to memberlist.
func (c *Cluster) knows(proc uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.peers[proc] != nil || proc == process(c.inc)
}

// handleProbe exchanges states with an unknown process that a probe has found. It then records the outcome.
// So a view in which a seed has answered also shows the members that the seed knows.
// It reports whether a process was found.
func (c *Cluster) handleProbe(k probeResult) bool {
	unknownAnswered := k.outcome == transport.Answered && !c.knows(k.proc)
	needsExchange := unknownAnswered || k.outcome == transport.Garbled
	c.mu.Lock()
	defer c.mu.Unlock()
	defer wake(c.progress)
	pl := c.endpointAt(k.addr)
	var err error
	if needsExchange {
		if time.Since(pl.exchanged) < exchangeEvery {
			return false
		}
		k.outcome = transport.Answered
		if err = c.exchange(k, pl); err != nil {
			k.outcome = transport.Silent
		}
	}
	if k.began.Before(pl.asOf) {
		return k.outcome == transport.Answered
	}
	otherProcess := k.proc != 0 && pl.proc != k.proc
	if otherProcess || pl.outcome != k.outcome {
		c.refreshView()
	}
	pl.outcome = k.outcome
	pl.err = err
	pl.asOf = k.began
	if otherProcess {
		pl.proc = k.proc
	}
	return k.outcome == transport.Answered
}

// exchange exchanges states with the unknown process at an endpoint. Called with mu held, which it releases meanwhile.
func (c *Cluster) exchange(k probeResult, pl *endpoint) error {
	pl.exchanged = time.Now()
	pl.exchanges++
	attempt := &joinAttempt{addr: k.addr, proc: k.proc}
	c.attempts[attempt] = struct{}{}
	c.mu.Unlock()
	err := c.pushPull(k.addr)
	if err == nil && !c.knows(k.proc) {
		// The first exchange has told the process that it counts as dead. The second one brings its denial.
		err = c.pushPull(k.addr)
	}
	c.mu.Lock()
	pl.exchanges--
	delete(c.attempts, attempt)
	if err != nil && attempt.refusal != nil {
		err = attempt.refusal
	}
	misconfigured := errors.Is(err, ErrMismatch) || errors.Is(err, ErrSecret)
	switch {
	case err == nil:
		pl.exchanged = time.Time{}
	case misconfigured && c.ready.Load():
		c.warn("rejoin "+k.addr.String(), "cluster: cannot join", "address", k.addr, "error", err)
	default:
		c.log.Debug("cluster: cannot join", "address", k.addr, "error", err)
	}
	return err
}

// reached computes View.SeedQuorum. Called with mu held.
func (c *Cluster) seedQuorum() bool {
	var heard, unheard int
	for _, l := range c.lookups {
		switch {
		case len(l.addrs) > 0:
		case l.absent.IsZero():
			return false
		case l.longAbsent():
			heard++
		default:
			unheard++
		}
	}
	// Addresses at which the same process has answered belong to one host.
	hosts := map[uint64]bool{process(c.inc): true}
	for _, a := range c.seedAddrs() {
		pl := c.endpointAt(a)
		ok := pl.outcome == transport.Answered || pl.outcome == transport.Refused || c.forgottenAt(a)
		switch {
		case pl.proc != 0:
			hosts[pl.proc] = hosts[pl.proc] || ok
		case ok:
			heard++
		default:
			unheard++
		}
	}
	for _, ok := range hosts {
		if ok {
			heard++
		} else {
			unheard++
		}
	}
	return heard > unheard
}
