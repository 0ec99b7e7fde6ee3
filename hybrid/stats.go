package hybrid

import (
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/topk"
	"github.com/jatah-io/jatah/internal/words"
)

// counts are the engine's counters. See Stats.
type counts struct {
	asks, timedOut, silent, canceled, undecided atomic.Uint64
	unsent, malformed, stale, pauses, fallbacks atomic.Uint64
	overflowed                                  [Overflows]atomic.Uint64
	panics                                      atomic.Uint64
	tick, panicLoggedAt                         atomic.Int64
	asking, ticking                             durations
}

func (c *counts) init() {
	const us, ms = time.Microsecond, time.Millisecond
	c.asking.init(50*us, 100*us, 200*us, 500*us, ms, 2*ms, 5*ms, 10*ms, 20*ms, 50*ms, 100*ms)
	c.ticking.init(100*us, 200*us, 500*us, ms, 2*ms, 5*ms, 10*ms, 20*ms, 50*ms, 100*ms, 200*ms, 500*ms, time.Second)
}

// limitCounts are the counters of a limit and its plans. See LimitStats.
type limitCounts struct {
	allowed, denied [Sources]atomic.Uint64
	dryRun, near    atomic.Uint64
	waited          atomic.Uint64
	permits         atomic.Int64
	used, refused   *topk.Recent
	warned          bool // that a log is too small; only the tick uses it
}

func (c *limitCounts) init(now int64) { c.used, c.refused = topk.NewRecent(now), topk.NewRecent(now) }

// countLocal adds the decisions that granted credit and repeated refusals have made for one key.
func (c *limitCounts) countLocal(key string, allowed, tokens, denied int64) {
	c.countMany(SourceLocal, key, allowed, tokens, denied)
}

// Count adds the decisions that a cell or standing credit has made for one key.
func (def *definition) Count(key string, allowed, tokens, denied int64) {
	def.limit.stats.countMany(def.ownSource, key, allowed, tokens, denied)
}

func (c *limitCounts) countMany(source Source, key string, allowed, tokens, denied int64) {
	c.allowed[source].Add(uint64(allowed))
	c.denied[source].Add(uint64(denied))
	c.used.Note(key, tokens)
	c.refused.Note(key, denied)
}

// passDryRun turns a denial into an admission, if the limit is in dry run.
func (c *limitCounts) passDryRun(def *definition, d *Decision) {
	if def.spec.DryRun {
		c.dryRun.Add(1)
		d.OK, d.DryRun = true, true
	}
}

// excuses says that a request passes by dry run, whatever its decision with this error says.
// A wrong call, a closed node and the end of a context remain errors.
func (def *definition) excuses(err error) bool {
	if !def.spec.DryRun {
		return false
	}
	return err == nil || err == ErrUndecided || err == ErrOverflow
}

// countLockFree applies dry run to a decision that took no lock, and counts what only few decisions have.
// The next tick counts the decision as allowed or denied.
func (def *definition) countLockFree(d *Decision) {
	if !d.OK {
		def.limit.stats.passDryRun(def, d)
	} else if def.near(d.Remaining) {
		def.limit.stats.near.Add(1)
	}
}

// near says that less than a fifth of the burst is left.
func (def *definition) near(remaining int64) bool { return remaining*5 < def.spec.Burst }

// count counts the result of a take or an acquire, and applies dry run.
func (r *request) count() {
	c, d := r.limit.stats, &r.result
	if d.Err == ErrUndecided {
		r.limit.e.stats.undecided.Add(1)
	}
	if r.def.excuses(d.Err) {
		d.Err = nil
	}
	if d.Err != nil {
		return
	}
	if r.waited {
		c.waited.Add(1)
	}
	tokens := r.N
	if r.Op == owner.Acquire {
		tokens = 1
	}
	c.count(r.def, d, r.Key, tokens)
}

func (c *limitCounts) count(def *definition, d *Decision, key string, tokens int64) {
	if !d.OK {
		c.denied[d.Source].Add(1)
		c.refused.Note(key, 1)
		c.passDryRun(def, d)
		return
	}
	c.allowed[d.Source].Add(1)
	if def.spec.DryRun {
		d.Delay = 0
	}
	if def.near(d.Remaining) {
		c.near.Add(1)
	}
	c.used.Note(key, tokens)
}

// countIn counts a request that somebody waits for.
func (r *request) countIn(counter *atomic.Uint64) {
	if !r.background {
		counter.Add(1)
	}
}

func (l *Limit) tickStats(now int64) {
	l.stats.used.Tick(now)
	l.stats.refused.Tick(now)
	if def := l.def.Load(); !l.stats.warned && def.Rule.Coalesced() > 0 {
		l.stats.warned = true
		l.e.cfg.Logger.Warn("the sliding_log of a key is full: entries are merged, "+
			"so usage may expire late but never early; raise max_log, or choose sliding_window", "limit", def.Limit)
	}
}

// Recovered counts a panic that the node survives, and logs at most one a second.
// Call it from the deferred function that has recovered, so that the stack shows the panic.
func (e *Engine) Recovered(where string, cause any) {
	e.stats.panics.Add(1)
	if second := e.Now() / int64(time.Second); e.stats.panicLoggedAt.Swap(second) != second {
		e.cfg.Logger.Error("recovered from a panic; please report it",
			"in", where, "panic", cause, "stack", string(debug.Stack()))
	}
}

// boundTop restarts the larger counts of top keys, if those of all limits together take too much memory.
func (e *Engine) boundTop(now int64) {
	var bytes, counts int64
	for top := range e.tops {
		if n := top.Bytes(); n > 0 {
			bytes += n
			counts++
		}
	}
	if bytes <= e.budget.ForTop() {
		return
	}
	for top := range e.tops {
		if top.Bytes() >= bytes/counts {
			top.Restart(now)
		}
	}
}

// tops yields the counts of top keys of all limits.
func (e *Engine) tops(yield func(*topk.Recent) bool) {
	for _, l := range e.limits.Range {
		if !yield(l.stats.used) || !yield(l.stats.refused) {
			return
		}
	}
}

// Top says which keys used most tokens or permits on this node in the last minute, and which were refused most often.
// Decisions that took no lock are in it after Engine.CountAll. Refunds are not taken off.
func (l *Limit) Top() (used, refused topk.Summary) {
	now := l.e.Now()
	return l.stats.used.Summary(now), l.stats.refused.Summary(now)
}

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
	e.standing.Count()
	for _, entry := range e.credit.Entries() {
		entry.Count()
	}
}

// Stats returns the counters.
func (e *Engine) Stats() Stats {
	e.CountAll()
	c, keys := &e.stats, map[string]int{}
	s := Stats{Counters: e.counters(), Asks: c.asks.Load(), Resent: e.asks.Repeated.Load(), TimedOut: c.timedOut.Load(),
		Silent: c.silent.Load(), Canceled: c.canceled.Load(), Undecided: c.undecided.Load(),
		InFlight: e.asks.Waiting(), AskLatency: c.asking.histogram(), Owing: e.fallback.Debts(),
		Owned: e.owner.Store.Count(keys), Local: e.split.Store.Count(keys), Memory: e.Memory(),
		Evictions: e.owner.Store.Evicted.Load() + e.split.Store.Evicted.Load(), Debt: e.owner.Charged.Load(),
		Unsent: c.unsent.Load(), Malformed: c.malformed.Load(), Stale: c.stale.Load(), Panics: c.panics.Load(),
		Tick: time.Duration(c.tick.Load()), Ticks: c.ticking.histogram()}
	if e.alone() {
		s.Owned, s.Local, s.Debt = 0, s.Owned, 0
	}
	s.Busy = len(e.credit.Entries())
	for name, n := range keys {
		if _, named := e.limits.Load(name); !named && words.MeantAsDefinition(name) {
			keys[InlineLimits] += n
		}
	}
	for name, l := range e.limits.Range {
		def, allowed := l.def.Load(), uint64(0)
		x := LimitStats{Name: name, Mode: def.spec.Mode, DryRun: l.stats.dryRun.Load(), Keys: keys[name],
			Merged: def.Rule.Coalesced(), Permits: int(l.stats.permits.Load())}
		for i := range Sources {
			x.Allowed[i], x.Denied[i] = l.stats.allowed[i].Load(), l.stats.denied[i].Load()
			allowed += x.Allowed[i]
		}
		x.Waited = l.stats.waited.Load()
		x.Near = min(l.stats.near.Load(), allowed)
		s.Limits = append(s.Limits, x)
	}
	return s
}

func (e *Engine) counters() Counters {
	store := e.owner.Store
	return Counters{Pauses: e.stats.pauses.Load(), LeaseLapses: e.members.Lapses.Load(),
		HandOffsIn: store.HandOffsIn.Load(), HandOffsOut: store.HandOffsOut.Load(),
		HandOffsLost: store.HandOffsLate.Load()}
}

// Health is how a node stands as a member. It is cheap enough to be read each second.
type Health struct {
	Counters
	Silent      []string // members that have not answered for three ticks
	Coordinator string   // "": none is known
	Table       uint64   // version of the member table; 0: none
	Members     []string // of that table
	Leased      bool
	Fallbacks   uint64 // takes and acquires that went to their fallback since the node became ready
}

// Health returns the node's present health.
func (e *Engine) Health() Health {
	info := e.Info()
	h := Health{Counters: e.counters(), Coordinator: info.Coordinator, Table: info.Table, Leased: info.Lease > 0,
		Fallbacks: e.stats.fallbacks.Load()}
	for _, m := range info.Members {
		if m.InTable {
			h.Members = append(h.Members, m.Name)
		}
		if m.Silent {
			h.Silent = append(h.Silent, m.Name)
		}
	}
	return h
}
