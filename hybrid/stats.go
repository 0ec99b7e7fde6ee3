package hybrid

import (
	"time"

	"github.com/jatah-io/jatah/internal/lazymap"
	"github.com/jatah-io/jatah/internal/words"
)

// Stats is a snapshot of an engine's counters. All but the gauges only grow.
type Stats struct {
	Counters
	Limits []LimitStats

	Asks, Resent, TimedOut uint64 // requests that waited for an owner, their repeats, and those without an answer
	Silent                 uint64 // requests that did not wait, because their owner was silent
	Canceled               uint64 // requests whose context ended before the owner answered
	Undecided              uint64 // requests that ended with ErrUndecided
	InFlight               int    // gauge
	AskLatency             Histogram

	Busy, Owing              int // gauges: keys with credit or a refusal here, and keys with a debt
	Owned, Local             int // gauges: records that this node owns for a cluster, and for itself alone
	Evictions                uint64
	Panics                   uint64 // see Engine.Recovered
	Memory                   Memory
	Debt                     uint64        // tokens that this node has counted as owner after they were spent
	Unsent, Malformed, Stale uint64        // messages
	Tick                     time.Duration // gauge: what the last tick took
	Ticks                    Histogram
}

// Counters count what happens to a node as a member. Hand-offs are counted in partitions.
type Counters struct {
	Pauses, LeaseLapses                   uint64
	HandOffsIn, HandOffsOut, HandOffsLost uint64
}

// LimitStats counts the decisions of one limit by result and source.
type LimitStats struct {
	Name            string
	Mode            Mode
	Allowed, Denied [Sources]uint64
	DryRun          uint64 // denials that dry run turned into admissions
	Near            uint64 // of Allowed, those that left less than a fifth of the burst
	Waited          uint64 // of Allowed and Denied, those that waited for another node
	Keys            int    // gauge: records that this node owns
	Merged          uint64 // sliding logs that were full, so that neighbours were merged
	Permits         int    // gauge: held permits that this node has given
}

// CountAll adds the decisions that took no lock to the statistics. Each tick does so too.
func (e *Engine) CountAll() {
	e.foldCells(e.Now())
	e.allowances.FlushStats()
	for _, entry := range e.grants.Entries() {
		entry.FlushStats()
	}
}

// Stats returns the counters.
func (e *Engine) Stats() Stats {
	e.CountAll()
	c := &e.stats
	s := Stats{
		Counters:   e.counters(),
		Asks:       c.asks.Load(),
		Resent:     e.asks.Repeated.Load(),
		TimedOut:   c.timedOut.Load(),
		Silent:     c.silent.Load(),
		Canceled:   c.canceled.Load(),
		Undecided:  c.undecided.Load(),
		InFlight:   e.asks.Waiting(),
		AskLatency: c.asking.histogram(),
		Busy:       len(e.grants.Entries()),
		Owing:      e.failover.Debts(),
		Evictions:  e.owner.Store.Evicted.Load() + e.split.Store.Evicted.Load(),
		Panics:     c.panics.Load(),
		Memory:     e.Memory(),
		Unsent:     c.unsent.Load(),
		Malformed:  c.malformed.Load(),
		Stale:      c.stale.Load(),
		Tick:       time.Duration(c.tick.Load()),
		Ticks:      c.ticking.histogram(),
	}
	keys := map[string]int{} // by limit
	owned := e.owner.Store.Count(keys)
	shares := e.split.Store.Count(keys)
	if e.alone() {
		s.Local = owned
	} else {
		s.Owned, s.Local = owned, shares
		s.Debt = e.owner.Charged.Load()
	}
	for name, n := range keys {
		if _, named := lazymap.Load(&e.limits, name); !named && words.MeantAsDefinition(name) {
			keys[InlineLimits] += n
		}
	}
	for name, l := range lazymap.All(&e.limits) {
		s.Limits = append(s.Limits, l.limitStats(name, keys[name]))
	}
	return s
}

func (l *Limit) limitStats(name string, keys int) LimitStats {
	def, c := l.def.Load(), l.stats
	s := LimitStats{Name: name, Mode: def.spec.Mode, DryRun: c.dryRun.Load(), Keys: keys,
		Merged: def.Rule.Coalesced(), Permits: int(c.permits.Load())}
	var allowed uint64
	for i := range Sources {
		s.Allowed[i] = c.allowed[i].Load()
		s.Denied[i] = c.denied[i].Load()
		allowed += s.Allowed[i]
	}
	s.Waited = c.waited.Load()
	s.Near = min(c.near.Load(), allowed) // a take without a lock counts as near at once, and as allowed later
	return s
}

func (e *Engine) counters() Counters {
	store := e.owner.Store
	return Counters{Pauses: e.stats.pauses.Load(), LeaseLapses: e.members.Lapses.Load(),
		HandOffsIn: store.HandoffsIn.Load(), HandOffsOut: store.HandoffsOut.Load(),
		HandOffsLost: store.HandoffsLate.Load()}
}

// UnderReplicated counts the partitions that this node owns and whose backup is incomplete, those for values included.
func (e *Engine) UnderReplicated() int { return e.owner.Store.UnderReplicated(e.Now()) }

// Health is how a node stands as a member. It is cheap enough to be read each second.
type Health struct {
	Counters
	Silent      []string // members that have not answered three heartbeats in a row
	Coordinator string   // "": none is known
	Table       uint64   // version of the member table; 0: none
	Members     []string // of that table
	Leased      bool
	Fallbacks   uint64 // takes and acquires that went to their fallback since the node became ready
}

// Health returns the node's present health.
func (e *Engine) Health() Health {
	info := e.Info()
	h := Health{Counters: e.counters(), Coordinator: info.Leader, Table: info.Epoch, Leased: info.Lease > 0,
		Fallbacks: e.stats.fallbacks.Load()}
	for _, m := range info.Members {
		if m.InView {
			h.Members = append(h.Members, m.Name)
		}
		if m.Unresponsive {
			h.Silent = append(h.Silent, m.Name)
		}
	}
	return h
}
