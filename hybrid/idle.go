package hybrid

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/lazymap"
)

// A node alone does not tick while it is idle. It sleeps until something is due, or until it is used again.
// So a month in a synctest bubble takes a few thousand ticks instead of 26 million.
// A member of a cluster never sleeps, because the others expect its heartbeats.

// longestSleep bounds the time between two runs of a loop.
const longestSleep = time.Hour

// idleState is how the users of an engine wake its tick.
//
// No wake-up is lost: a user sets used and then reads asleep, and the tick sets asleep and then reads used.
// So at least one of them sees the other.
type idleState struct {
	used   atomic.Bool // since the last tick
	asleep atomic.Bool // until the end of the next tick
}

// markActive keeps the tick awake, or wakes it. Call it after each change that may give the tick work.
// A take without a lock need not call it: the tick stays awake as long as a cell or credit exists.
func (e *Engine) markActive() {
	s := &e.idle
	if s.used.Load() {
		return
	}
	s.used.Store(true)
	if s.asleep.Load() {
		e.loops.resume()
	}
}

// fallAsleep follows each tick. It returns for how long no tick is needed, or 0.
func (e *Engine) fallAsleep() time.Duration {
	s := &e.idle
	s.asleep.Store(false)
	wasUsed := s.used.Swap(false)
	if wasUsed || !e.alone() {
		return 0
	}
	now := e.Now()
	sleep := min(time.Duration(e.nextDue(now)-now), longestSleep)
	if sleep <= e.cfg.Tick {
		return 0
	}
	e.evictFull(now, 1) // no key is due, but tables give their spare memory back
	s.asleep.Store(true)
	if s.used.Load() {
		s.asleep.Store(false)
		return 0
	}
	return sleep
}

// nextDue returns a time before which the tick of a node alone has nothing to do, unless the node is used.
func (e *Engine) nextDue(now int64) int64 {
	hasCellsOrCredit := e.budget.Part(budget.Credit) > 0
	if hasCellsOrCredit || e.overflow.hasNews() || e.samplesTopKeys() {
		return now
	}
	expires := min(e.firstExpiry(e.owner.Store, now), e.firstExpiry(e.split.Store, now))
	due := min(expires, math.MaxInt64-keepFull) + keepFull
	if lazymap.Len(&e.inline.recent) > 0 || lazymap.Len(&e.values.throttles.plans) > 0 {
		due = min(due, e.inline.sweptAt+inlineSweep)
	}
	for _, l := range lazymap.All(&e.limits) {
		due = min(due, l.firstEnd())
	}
	return min(due, e.permits.firstEnd())
}

// firstExpiry returns a time before which no record of a store expires.
func (e *Engine) firstExpiry(store *replica.Store, now int64) int64 {
	first := int64(math.MaxInt64)
	for i := range e.cfg.partitions() {
		p, _ := store.Lock(i, now)
		first = min(first, p.Earliest())
		p.Unlock()
	}
	return first
}

// samplesTopKeys says that some count of top keys is not exact at present. Each quiet tick makes it more exact.
func (e *Engine) samplesTopKeys() bool {
	for top := range e.tops {
		if top.Sampling() {
			return true
		}
	}
	return false
}

// catchUp brings the counts of top keys to the present minute, if the tick has slept. Call it before you add to them.
// Otherwise the next tick would drop the new counts together with the old minute.
func (l *Limit) catchUp() {
	if l.e.idle.asleep.Load() {
		l.stats.Tick(l.e.Now())
	}
}
