package clock

import (
	"cmp"
	"math"
	"sync/atomic"
	"time"
)

// An Instant is a point in time, in nanoseconds since the Unix epoch. The zero Instant is the epoch itself. A running
// node never sees that time, so most fields use zero for "not set".
//
// Compare instants with the ordinary operators, and compute with Add and Sub. The operators + and - also compile, but
// they would give a duration the type Instant. Unlike a time.Time, an Instant fits into a register or an atomic word.
type Instant int64

// At returns the Instant of t, which must be between the years 1678 and 2262.
func At(t time.Time) Instant { return Instant(t.UnixNano()) }

// Time returns t as a local time.
func (t Instant) Time() time.Time { return time.Unix(0, int64(t)) }

// Add returns t+d. It wraps around on overflow.
func (t Instant) Add(d time.Duration) Instant { return t + Instant(d) }

// AddSat returns t+d, or the latest Instant if the sum overflows. d must not be negative.
func (t Instant) AddSat(d time.Duration) Instant {
	return min(t, math.MaxInt64-Instant(d)) + Instant(d)
}

// Sub returns t-u. It wraps around on overflow.
func (t Instant) Sub(u Instant) time.Duration { return time.Duration(t - u) }

// Periods returns how many whole periods of length d have passed between the epoch and t.
func (t Instant) Periods(d time.Duration) int64 { return int64(t) / int64(d) }

// Earliest returns the earliest of the times that are not 0, or 0 if there is none.
func Earliest(times ...Instant) (first Instant) {
	for _, t := range times {
		if t != 0 {
			first = min(cmp.Or(first, t), t)
		}
	}
	return first
}

// An AtomicInstant is an Instant that is safe for concurrent use. The zero value holds the zero Instant.
type AtomicInstant struct {
	_ [0]atomic.Int64 // aligns v on 32-bit systems, and lets go vet report copies
	v int64           // not an atomic.Int64, because its methods would push hot callers over the inlining budget
}

// Load returns the value.
func (a *AtomicInstant) Load() Instant { return Instant(atomic.LoadInt64(&a.v)) }

// Store sets the value.
func (a *AtomicInstant) Store(t Instant) { atomic.StoreInt64(&a.v, int64(t)) }

// Swap sets the value, and returns the previous one.
func (a *AtomicInstant) Swap(t Instant) Instant { return Instant(atomic.SwapInt64(&a.v, int64(t))) }

// CompareAndSwap sets the value to next if it is old, and reports whether it did.
func (a *AtomicInstant) CompareAndSwap(old, next Instant) bool {
	return atomic.CompareAndSwapInt64(&a.v, int64(old), int64(next))
}

// Add moves the value by d.
func (a *AtomicInstant) Add(d time.Duration) { atomic.AddInt64(&a.v, int64(d)) }

// An AtomicDuration is a time.Duration that is safe for concurrent use. The zero value holds 0.
type AtomicDuration struct{ v atomic.Int64 }

// Load returns the value.
func (a *AtomicDuration) Load() time.Duration { return time.Duration(a.v.Load()) }

// Store sets the value.
func (a *AtomicDuration) Store(d time.Duration) { a.v.Store(int64(d)) }

// Raise sets the value to d if that is more.
func (a *AtomicDuration) Raise(d time.Duration) {
	for old := a.v.Load(); old < int64(d); old = a.v.Load() {
		a.v.CompareAndSwap(old, int64(d))
	}
}

// Add adds d to the value.
func (a *AtomicDuration) Add(d time.Duration) { a.v.Add(int64(d)) }
