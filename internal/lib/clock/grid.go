package clock

import (
	"sync/atomic"
	"time"
)

// A Grid coalesces the periodic timers of a node. A timer that fires alone wakes about four threads of an idle process,
// which costs far more than the work that it starts. So all periods count from one origin, and a timer of 500 ms fires
// together with every fifth one of 100 ms.
//
// Each node has its own, because servers would get their load in bursts if all nodes ticked in step. The zero value
// moves no timer. A Grid is safe for concurrent use.
type Grid struct {
	// All copies share both.
	origin *atomic.Pointer[time.Time]
	step   *atomic.Int64
}

// NewGrid returns a grid that begins now.
func NewGrid() Grid {
	g := Grid{new(atomic.Pointer[time.Time]), new(atomic.Int64)}
	g.Restart()
	return g
}

// Restart moves the origin to now. It aligns the grid with the tickers that a library has just started.
func (g Grid) Restart() {
	if g.origin != nil {
		g.origin.Store(new(time.Now()))
	}
}

// SetStep records that the node wakes at each multiple of step. It is not an argument of NewGrid, because an
// instance learns its sync interval from the servers.
func (g Grid) SetStep(step time.Duration) {
	if g.step != nil {
		g.step.Store(int64(step))
	}
}

// RoundUp lengthens a timeout by less than one step, so that it ends when the node wakes anyway. It suits timers that
// hardly ever find anything to do. Before SetStep, it returns timeout.
func (g Grid) RoundUp(timeout time.Duration) time.Duration {
	if g.step == nil || g.step.Load() == 0 {
		return timeout
	}
	step := time.Duration(g.step.Load())
	past := (time.Since(*g.origin.Load()) + timeout) % step
	return timeout + (step-past)%step
}

// Next returns the time until the next multiple of period. That is at most one period, so it suits work that must not
// come late.
func (g Grid) Next(period time.Duration) time.Duration {
	if g.origin == nil {
		return period
	}
	return period - time.Since(*g.origin.Load())%period
}

// Nearest is like Next, but skips a multiple that is less than half a period away. It suits checks that count periods
// of silence, which would otherwise count two at once after a delay.
func (g Grid) Nearest(period time.Duration) time.Duration {
	wait := g.Next(period)
	if wait < period/2 {
		wait += period
	}
	return wait
}
