package hybrid

import (
	"cmp"
	"errors"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/denials"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/invariant"
	"github.com/jatah-io/jatah/internal/lazymap"
	"github.com/jatah-io/jatah/internal/topk"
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
	name            string // of the limit, or InlineLimits
	allowed, denied [Sources]atomic.Uint64
	dryRun, near    atomic.Uint64
	waited          atomic.Uint64
	permits         atomic.Int64
	used, refused   *topk.Recent
	warned          bool // that a log is too small; only the tick uses it
}

func (c *limitCounts) init(now int64) { c.used, c.refused = topk.NewRecent(now), topk.NewRecent(now) }

// countLocal adds the decisions that granted credit and repeated refusals have made for one key.
func (l *Limit) countLocal(policy *owner.Policy, key string, allowed, tokens, denied int64) {
	l.stats.countMany(SourceLocal, key, allowed, tokens, denied)
	if denied > 0 {
		cmp.Or(l.variants.find(policy.Quota), l).def.Load().remember(key, denied, denials.ByAmounts)
	}
}

// countBlocked adds the refusals that definition.refuseBlocked has made for one key.
func (l *Limit) countBlocked(policy *owner.Policy, key string, denied int64) {
	l.stats.countMany(SourceLocal, key, 0, 0, denied)
	cmp.Or(l.variants.find(policy.Quota), l).def.Load().remember(key, denied, denials.ByBlock)
}

// Count adds the decisions that a cell or standing credit has made for one key.
func (def *definition) Count(key string, allowed, tokens, denied int64) {
	def.limit.stats.countMany(def.ownSource, key, allowed, tokens, denied)
	def.remember(key, denied, denials.ByAmounts)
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
	noOwner := errors.Is(err, ErrUndecided) || errors.Is(err, ErrUnreachable)
	return err == nil || noOwner || errors.Is(err, ErrOverflow)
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
func (def *definition) near(remaining int64) bool { return remaining*5 < def.spec.capacity }

// count counts the result of a take or an acquire, and applies dry run.
func (r *request) count() {
	c, d := r.limit.stats, &r.result
	if d.Err != nil {
		if errors.Is(d.Err, ErrUndecided) {
			r.limit.e.stats.undecided.Add(1)
		}
		if !r.def.excuses(d.Err) {
			return
		}
		d.Err = nil
	}
	countedBefore := r.Idempotency != nil && r.answer.Duplicate
	if countedBefore && d.OK {
		return
	}
	if r.route != local {
		c.waited.Add(1)
	}
	tokens := r.N
	if r.Op == owner.Acquire {
		tokens = 1
	}
	r.limit.catchUp()
	c.count(r.def, d, r.Key, tokens)
}

func (c *limitCounts) count(def *definition, d *Decision, key string, tokens int64) {
	if !d.OK {
		c.denied[d.Source].Add(1)
		if tokens > 0 { // a cost of 0 is a look, perhaps of an operator who does not know the key's plan
			c.refused.Note(key, 1)
			def.remember(key, 1, causeOf(d))
		}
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
	if !r.inBackground() {
		counter.Add(1)
	}
}

func (c *limitCounts) tickTop(now int64) {
	c.used.Tick(now)
	c.refused.Tick(now)
}

func (l *Limit) tickStats(now int64) {
	l.stats.tickTop(now)
	if def := l.def.Load(); !l.stats.warned && def.Rule.Coalesced() > 0 {
		l.stats.warned = true
		l.e.cfg.Logger.Warn("the sliding_log of a key is full: entries are merged, "+
			"so usage may expire late but never early; raise max_log, or choose sliding_window", "limit", def.Limit)
	}
}

// Recovered counts a panic that the node survives, and logs at most one a second.
// Call it from the deferred function that has recovered, so that the stack shows the panic.
func (e *Engine) Recovered(where string, cause any) {
	if violation, ok := cause.(invariant.Violation); ok { // only in tests, which must fail
		panic(violation)
	}
	e.stats.panics.Add(1)
	second := e.Now() / int64(time.Second)
	if before := e.stats.panicLoggedAt.Swap(second); before != second {
		e.cfg.Logger.Error("recovered from a panic; please report it",
			"in", where, "panic", cause, "stack", string(debug.Stack()))
	}
}

// boundTop restarts the larger counts of top keys, if those of all limits together take too much memory.
func (e *Engine) boundTop(now int64) {
	var bytes, inUse int64
	for top := range e.tops {
		if n := top.Bytes(); n > 0 {
			bytes += n
			inUse++
		}
	}
	if bytes <= e.budget.ForTop() {
		return
	}
	average := bytes / inUse
	for top := range e.tops {
		if top.Bytes() >= average {
			top.Restart(now)
		}
	}
}

// tops yields the counts of top keys of all limits.
func (e *Engine) tops(yield func(*topk.Recent) bool) {
	for _, l := range lazymap.All(&e.limits) {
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
