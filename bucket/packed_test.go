package bucket

import (
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestPackedAgreesWithItsRule(t *testing.T) {
	for _, text := range []string{
		"100/m", "7/s,burst=3", "1/s", "1000003/7s,burst=50", "13/24h",
		"1/s,algorithm=fixed_window", "100/7s,algorithm=fixed_window", "1000000000000/h,algorithm=fixed_window",
		"1/s,algorithm=sliding_window", "100/7s,algorithm=sliding_window", "50000000/d,algorithm=sliding_window",
	} {
		r, rng := mustParse(t, text), source()
		p := r.Packed()
		if p == nil {
			t.Fatalf("%s has no packed form", text)
		}
		var s State
		var word uint64
		var origin, end Instant
		now := Instant(1000 * time.Hour)
		for range 3000 {
			now = now.Add(time.Duration(rng.Int64N(int64(2*r.Retention()))) >> rng.IntN(12))
			n, fits := 1+rng.Int64N(r.Limit())>>rng.IntN(5), true
			if now >= end {
				origin, end = p.Span(now)
				word, fits = p.Pack(s, origin, now)
			} else if rng.IntN(20) == 0 { // create a debt through the Meter
				s = r.Charge(s, now, n)
				word, fits = p.Pack(r.Charge(p.Unpack(nil, word, origin, now), now, n), origin, now)
			}
			var got Outcome
			word, got = p.Take(word, now.Sub(origin), n)
			want, _ := r.Take(&s, now, n)
			want.Remaining = max(0, want.Remaining)
			if got, want := r.Tokens(p.Unpack(nil, word, origin, now), now), r.Tokens(s, now); !fits || got != want {
				t.Fatalf("%s: packed tokens = %v (fits: %v), want %v", text, got, fits, want)
			}
			if got != want || p.FullAt(word, 0) != now.Sub(origin)+want.Reset {
				t.Fatalf("%s, a cost of %d after %v: got %+v, want %+v", text, n, now.Sub(origin), got, want)
			}
		}
	}
}

// A take may read the clock in one window, and the word in the next.
func TestALateTakeCountsInThePackedWindow(t *testing.T) {
	for _, text := range []string{"1/s,algorithm=fixed_window", "1/s,algorithm=sliding_window"} {
		p := mustParse(t, text).Packed()
		word, _ := p.Pack(State{}, 0, Instant(5*second))
		word, late := p.Take(word, 0, 1)
		if _, next := p.Take(word, 5*second, 1); !late.OK || next.OK {
			t.Errorf("%s: the late take got %+v, and the next %+v", text, late, next)
		}
	}
}

func TestWhatDoesNotFitIsNotPacked(t *testing.T) {
	for _, text := range []string{"10/s+100/m", "10/s,algorithm=leaky_bucket,queue=5", "10/s,algorithm=sliding_log",
		"10/d,algorithm=fixed_window,calendar=day", "1000000000/h,algorithm=sliding_window"} {
		if mustParse(t, text).Packed() != nil {
			t.Errorf("%s has a packed form", text)
		}
	}
	debt := mustParse(t, "1000/s,algorithm=sliding_window").Charge(State{}, 0, 1000)
	if _, ok := mustParse(t, "1/s,algorithm=sliding_window").Packed().Pack(debt, 0, 0); ok {
		t.Error("the usage of a much higher quota was packed")
	}
}

func TestDivisor(t *testing.T) {
	rng := source()
	for range 100_000 {
		n := max(1, rng.Uint64()>>rng.IntN(64))
		for _, x := range []uint64{0, n - 1, n, rng.Uint64() / n * n, rng.Uint64(), 1<<64 - 1} {
			if q, rest := newDivisor(n).divide(x); q != x/n || rest != x%n {
				t.Fatalf("%d/%d = %d, remainder %d", x, n, q, rest)
			}
		}
	}
}

func TestTakeAgreesWithItsParts(t *testing.T) {
	for _, text := range []string{
		"10/s", "7/3s,burst=20", "10/s+25/5s", "10/s,algorithm=leaky_bucket", "10/s,algorithm=leaky_bucket,queue=5",
		"10/s,algorithm=fixed_window", "10/s+25/5s,algorithm=fixed_window", "10/s,algorithm=anchored_window",
		"10/s,algorithm=sliding_window", "10/s,algorithm=sliding_log",
		"10/s,algorithm=burst_average,burst=10,burst_rate=40/s,burst_threshold=5/s,burst_time=4s",
	} {
		r, rng := mustParse(t, text), source()
		var taken, charged State
		now := Instant(1000 * time.Hour)
		for range 3000 {
			step := time.Duration(rng.Int64N(int64(3*time.Second))) >> rng.IntN(10)
			now = now.Add(step - time.Millisecond) // sometimes backwards
			n := 1 + rng.Int64N(r.Limit()+1)>>rng.IntN(4)
			if rng.IntN(30) == 0 {
				taken, charged = r.Charge(taken, now, n), r.Charge(charged, now, n)
			}
			wantNew := r.Reset(charged, now) == 0
			want := Outcome{OK: r.Remaining(charged, now) >= n, Wait: r.Wait(charged, now, n)}
			if want.OK {
				charged = r.Charge(charged, now, n)
				want.Wait = r.Delay(charged, now)
			}
			want.Remaining, want.Reset = r.Remaining(charged, now), r.Reset(charged, now)
			if got, wasNew := r.Take(&taken, now, n); got != want || wasNew != wantNew {
				t.Fatalf("%s, a cost of %d: got %+v and %v, want %+v and %v", text, n, got, wasNew, want, wantNew)
			}
		}
	}
}

// One use is charged after later ones. The result must lie between charging it in order and charging it last.
func TestLateChargeAdmitsNoMoreThanInOrderCharge(t *testing.T) {
	for _, text := range []string{"10/s", "7/3s,burst=20", "10/s+25/5s", "10/s,algorithm=fixed_window",
		"10/s,algorithm=sliding_window", "10/s,algorithm=sliding_log"} {
		r, rng := mustParse(t, text), source()
		for range 1000 {
			at, n := Instant(1000*time.Hour+time.Duration(rng.Int64N(int64(time.Second)))), 1+rng.Int64N(4)
			inOrder, without, now, idle := r.Charge(State{}, at, n), State{}, at, time.Duration(0)
			for range 1 + rng.IntN(3) {
				pause, cost := 1+time.Duration(rng.Int64N(int64(time.Second)))>>rng.IntN(4), 1+rng.Int64N(2)
				idle += max(0, pause-r.Reset(without, now))
				now = now.Add(pause)
				inOrder, without = r.Charge(inOrder, now, cost), r.Charge(without, now, cost)
			}
			last := r.Charge(State{without.Updated, slices.Clone(without.Data)}, now, n)
			late, used := r.ChargeLate(without, at, n, idle, 0)
			got, least, most := r.Tokens(late, now), r.Tokens(last, now), r.Tokens(inOrder, now)
			expect.InRange(t, text+": tokens", got, least-1e-6, most+1e-6)
			expect.InRange(t, text+": idle time used", used, 0, idle)
		}
	}
}
