// Package clock provides the time by which keys refill, and by which blocks, bans and leases end.
//
// Neither of the system's clocks is enough for that. The monotonic clock stops while the machine is suspended, and in a
// virtual machine even the boot clock may. The wall clock is corrected after a suspension, but it can also be set back,
// which would extend a lease. So a Clock runs with the monotonic clock, and follows the wall clock only forward.
//
// The price is that a mistaken step forward looks like a suspension. If the step is undone, the Clock stays ahead of
// the wall clock, and misses any suspension that is shorter than that lead.
package clock

import (
	"time"
)

// Wall is the wall clock of each Clock that is made from now on. Only tests replace it, because they cannot set the
// system's clock.
var Wall = time.Now

// A Clock never goes back. It is safe for concurrent use.
type Clock struct {
	origin time.Time     // only its monotonic reading matters
	anchor AtomicInstant // the time of origin, plus the time that the monotonic clock has missed
	first  Instant       // the anchor when the Clock was made
	wall   func() time.Time
}

// New returns a Clock that shows the time of the wall clock.
func New() *Clock {
	c := &Clock{origin: time.Now(), wall: Wall}
	c.CatchUp()
	c.first = c.anchor.Load()
	return c
}

// Instant returns the current time. For speed it reads only the monotonic clock, so it includes a suspension only
// after the next CatchUp.
func (c *Clock) Instant() Instant { return c.anchor.Load().Add(time.Since(c.origin)) }

// Skipped returns the sum of all steps forward by which the Clock has followed the wall clock.
func (c *Clock) Skipped() time.Duration { return c.anchor.Load().Sub(c.first) }

// CatchUp advances the Clock to the wall clock, if that is ahead.
func (c *Clock) CatchUp() {
	wall := At(c.wall()) // first, so that a delay between the two readings does not look like a suspension
	anchor := wall.Add(-time.Since(c.origin))
	for old := c.anchor.Load(); anchor > old && !c.anchor.CompareAndSwap(old, anchor); {
		old = c.anchor.Load()
	}
}

// Now catches up and returns the time. Compare the result only with other times of the same Clock.
func (c *Clock) Now() time.Time {
	c.CatchUp()
	return c.Instant().Time()
}
