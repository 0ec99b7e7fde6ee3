package bucket

import (
	"slices"
	"testing"
	"time"
)

func mustParse(t testing.TB, text string) *Rule {
	t.Helper()
	r, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestGCRAAgreesWithItsRule(t *testing.T) {
	const origin = int64(1000 * time.Hour)
	for _, text := range []string{"100/m", "7/s,burst=3", "1/s", "1000003/7s,burst=50", "13/24h"} {
		r, rng := mustParse(t, text), source()
		g, ok := r.GCRA()
		if !ok {
			t.Fatalf("%s has no GCRA", text)
		}
		s, tat, now := State{}, uint64(0), origin
		for range 3000 {
			now += rng.Int64N(int64(r.Retention())) >> rng.IntN(12)
			if time.Duration(now-origin) >= g.Horizon() {
				break
			}
			n := 1 + rng.Int64N(r.Limit())>>rng.IntN(5)
			if rng.IntN(20) == 0 { // create a debt through the Rule
				s = r.Charge(s, now, n)
				tat, _ = g.TAT(r.Charge(g.State(nil, tat, origin, now), now, n), origin, now)
			}
			var got Outcome
			tat, got = g.Take(tat, now-origin, n)
			want, _ := r.Take(&s, now, n)
			want.Remaining = max(0, want.Remaining)
			if got != want || r.Tokens(g.State(nil, tat, origin, now), now) != r.Tokens(s, now) {
				t.Fatalf("%s, a cost of %d after %v: got %+v, want %+v", text, n, time.Duration(now-origin), got, want)
			}
		}
	}
}

func TestOnlyPlainBucketsHaveAGCRA(t *testing.T) {
	for _, text := range []string{"10/s+100/m", "10/s,algorithm=fixed_window", "10/s,algorithm=leaky_bucket,queue=5"} {
		if _, ok := mustParse(t, text).GCRA(); ok {
			t.Errorf("%s has a GCRA", text)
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
		now := int64(1000 * time.Hour)
		for range 3000 {
			now += rng.Int64N(int64(3*time.Second))>>rng.IntN(10) - int64(time.Millisecond) // sometimes backwards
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
			at, n := int64(1000*time.Hour)+rng.Int64N(int64(time.Second)), 1+rng.Int64N(4)
			inOrder, without, now, idle := r.Charge(State{}, at, n), State{}, at, time.Duration(0)
			for range 1 + rng.IntN(3) {
				pause, cost := time.Duration(1+rng.Int64N(int64(time.Second))>>rng.IntN(4)), 1+rng.Int64N(2)
				idle += max(0, pause-r.Reset(without, now))
				now += int64(pause)
				inOrder, without = r.Charge(inOrder, now, cost), r.Charge(without, now, cost)
			}
			last := r.Charge(State{without.Updated, slices.Clone(without.Data)}, now, n)
			late, used := r.ChargeLate(without, at, n, idle)
			got, least, most := r.Tokens(late, now), r.Tokens(last, now), r.Tokens(inOrder, now)
			if got > most+1e-6 || got < least-1e-6 || used > idle {
				t.Fatalf("%s: %v tokens, want %v to %v; %v of %v used", text, got, least, most, used, idle)
			}
		}
	}
}
