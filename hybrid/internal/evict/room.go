package evict

import (
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/internal/lib/budget"
	"github.com/jatah-io/jatah/internal/lib/clock"
)

// This file keeps a flood under one limit from locking out the keys of the others. It evicts nothing. Once the budget
// is nearly full, a new key is stored only if its limit leaves enough free: the more it holds, the more it must leave.

const (
	// spentRatio replaces budget.Ratio for usage that would be lost without a record, so a limit can reach 15/16.
	spentRatio = 15
	// Every large limit leaves 1/leftByAll of the budget free, however many of them are flooded.
	leftByAll = 32
	// A limit is small below 1/smallPart of the budget. The small limits together always get that much.
	smallPart = 64
	// A census is taken again when the usage has changed by 1/censusPart of the budget, or after censusAge.
	censusPart = 256
	censusAge  = time.Second
)

// A census says what the records of each limit take, including backups. It is immutable.
type census struct {
	at      clock.Instant
	used    budget.Usage // of the whole budget
	byLimit map[string]budget.Usage
	small   budget.Usage // the sum of the small limits
	largest string       // "" if all limits are small
}

type lastCensus struct {
	atomic.Pointer[census]
	taking atomic.Bool // other callers use the old census meanwhile, instead of waiting
}

// HasRoom reports whether a limit may store new keys, as far as the budget has room for any. The caller must hold no
// lock of a table.
func (e *Evictor) HasRoom(limit string, now clock.Instant) bool {
	return e.RoomFor(limit, false, now) != budget.Common
}

// RoomFor returns where a new key of a limit may be stored. spent says that other nodes have admitted tokens of the key
// already. The caller must hold no lock of a table.
func (e *Evictor) RoomFor(limit string, spent bool, now clock.Instant) budget.Room {
	b := e.Budget
	if !b.NearlyFull() {
		return budget.Reserve
	}
	c := e.census(now)
	held := c.byLimit[limit]
	if e.isSmall(held) {
		// Backups and the keys of a failed node are stored beyond the budget, so a flood can use up even the reserve.
		if c.largest != "" && e.isSmall(c.small) {
			return budget.Beyond
		}
		return budget.Reserve
	}
	ratio := int64(budget.Ratio)
	if spent {
		ratio = spentRatio
	}
	if b.Leaves(held.Div(ratio)) && b.Leaves(b.Bound().Div(leftByAll)) {
		return budget.Reserve
	}
	return budget.Common
}

func (e *Evictor) isSmall(held budget.Usage) bool { return held.Below(e.Budget.Bound().Div(smallPart)) }

// census returns a recent census. Only a nearly full node takes any, so other nodes pay nothing for it.
func (e *Evictor) census(now clock.Instant) *census {
	b, last := e.Budget, e.last.Load()
	used := b.Used()
	if last != nil {
		isRecent := now.Sub(last.at) < censusAge && used.Near(last.used, b.Bound().Div(censusPart))
		if isRecent || !e.last.taking.CompareAndSwap(false, true) {
			return last
		}
		defer e.last.taking.Store(false)
	}
	c := &census{at: now, used: used, byLimit: map[string]budget.Usage{}}
	e.Owned.Measure(c.byLimit)
	e.Split.Measure(c.byLimit)
	var most float64
	for limit, held := range c.byLimit {
		if e.isSmall(held) {
			c.small = c.small.Plus(held)
		} else if part := b.Fraction(held); part > most {
			c.largest, most = limit, part
		}
	}
	e.last.Store(c)
	return c
}

// noteOverflow records that a key of a limit did not fit.
func (e *Evictor) noteOverflow(limit string, now clock.Instant) {
	if last := e.lastLimit.Load(); last == nil || *last != limit {
		e.lastLimit.Store(new(limit))
	}
	e.lastAt.Store(now)
}

// flooded returns the limit that has caused the current overflow, or "" if there is none. That is the limit whose
// records fill this node. If the keys are at another node or in the fallback, it is the last limit without room.
func (e *Evictor) flooded() string {
	if e.lastAt.Load() == 0 {
		return ""
	}
	if c := e.last.Load(); c != nil && e.Budget.NearlyFull() && e.Budget.Fraction(c.byLimit[c.largest]) > 0.5 {
		return c.largest
	}
	return *e.lastLimit.Load()
}
