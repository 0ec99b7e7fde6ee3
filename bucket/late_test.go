package bucket

import (
	"testing"
	"time"
)

// wantUsed checks the usage of both rates of a meter.
func wantUsed(t *testing.T, r *Meter, s State, now Instant, want [2]int64) {
	t.Helper()
	for i, a := range r.rates {
		b := a.(*tokenBucket)
		if got := b.deficit(r.rates.part(s, i), now); got != b.units(want[i]) {
			t.Errorf("rate %d has the deficit %v, want that of %d tokens", i, got, want[i])
		}
	}
}

func TestForgiveKeepsEarlierDebtAndSlowRates(t *testing.T) {
	const now = Instant(time.Hour)
	r, _ := Parse("10/s+40/d")
	for _, c := range []struct{ before, added, fast int64 }{{2, 3, 5}, {2, 50, 10}, {15, 50, 15}} {
		s := r.Forgive(r.Charge(State{}, now, c.before+c.added), r.Charge(State{}, now, c.before), now)
		wantUsed(t, r, s, now, [2]int64{c.fast, c.before + c.added})
	}
}

// The fast rate of the other state has refilled by now, but only idle time may pay for its tokens.
func TestAddUnpaidForgivesOnlyTheRefillOfIdleTime(t *testing.T) {
	const now = Instant(time.Hour)
	r, _ := Parse("10/s+40/d")
	for idle, fast := range map[time.Duration]int64{0: 8, 300 * time.Millisecond: 5, time.Minute: 0} {
		other := r.Charge(State{}, now.Add(-time.Second), 8)
		s := r.AddUnpaid(State{}, other, now, 8, func(rate int) time.Duration { return []time.Duration{idle, 0}[rate] })
		wantUsed(t, r, s, now, [2]int64{fast, 8})
	}
}
