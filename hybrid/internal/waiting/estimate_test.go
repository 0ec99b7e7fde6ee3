package waiting

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/spec"
)

// The estimate is a lower bound with every algorithm and any earlier use: no waiter passes before it.
func TestNobodyPassesSoonerThanToldUnderAnyAlgorithm(t *testing.T) {
	rate := bucket.Per(20, time.Second)
	for _, spec := range []bucket.Spec{
		{Algorithm: "token_bucket", Burst: 20}, {Algorithm: "token_bucket", Burst: 7},
		{Algorithm: "fixed_window"}, {Algorithm: "fixed_window", Calendar: "month"},
		{Algorithm: "sliding_window"}, {Algorithm: "sliding_log"},
		{Algorithm: "leaky_bucket", Burst: 20},
	} {
		t.Run(spec.Algorithm+spec.Calendar, func(t *testing.T) {
			rate := rate
			if spec.Calendar != "" {
				rate = bucket.Per(20, 30*24*time.Hour)
			}
			spec.Rates = []bucket.Rate{rate}
			a, err := bucket.Compile(spec)
			if err != nil {
				t.Fatal(err)
			}
			p := Estimator{uint64(rate.Count), uint64(rate.Per), uint64(max(spec.Burst, rate.Count)), spec.Algorithm}
			if spec.Burst > 0 {
				p.burst = uint64(spec.Burst)
			}
			told := 0
			for seed := range uint64(400) {
				rng := rand.New(rand.NewPCG(seed, 3))
				m, now, unit := bucket.State{}, int64(1e18)+rng.Int64N(1e15), int64(rate.Per)/20
				pass := func(cost int64) bool {
					if a.Remaining(m, now) < cost {
						return false
					}
					m = a.Charge(m, now, cost)
					return true
				}
				cost := func() int64 { return int64(1 + rng.IntN(int(min(p.burst, 12)))) }
				for range rng.IntN(40) { // earlier use
					now += rng.Int64N(2 * unit)
					pass(cost())
				}
				head := cost()
				for a.Remaining(m, now) >= head {
					pass(head)
				}
				since := now + int64(a.Wait(m, now, head))
				now = since
				if !pass(head) {
					t.Fatalf("seed %d: the head is denied when it was told to come back", seed)
				}
				behind := uint64(0)
				for range 30 {
					c := cost()
					behind += uint64(c)
					now += int64(a.Wait(m, now, c))
					if !pass(c) {
						t.Fatalf("seed %d: denied when it was told to come back", seed)
					}
					at := p.earliest(since, uint64(head), behind)
					if at > now {
						t.Fatalf("seed %d: %d tokens behind a head of %v at %d passed %v later; told not before %v",
							seed, behind, head, since, time.Duration(now-since), time.Duration(at-since))
					}
					if at > since {
						told++
					}
					if spec.Algorithm == "token_bucket" && now-at > 2 {
						t.Fatalf("seed %d: the bound is %v too low, want it exact", seed, time.Duration(now-at))
					}
				}
			}
			if (told > 1000) != (spec.Algorithm != "leaky_bucket") {
				t.Errorf("%d of the bounds said anything", told)
			}
		})
	}
}

// Estimates near the end of int64 do not wrap around.
func TestEarliestSaturates(t *testing.T) {
	const far = 1<<63 - 1
	slow := Estimator{1, uint64(1 << 62), 1 << 50, spec.TokenBucket}
	fast := Estimator{uint64(bucket.MaxPerSecond), uint64(time.Second), 1 << 50, spec.TokenBucket}
	for _, c := range []struct {
		p            Estimator
		since        int64
		head, behind uint64
		want         int64
	}{
		{slow, 5, 1, 0, 5},
		{slow, 5, 1, 1, 5 + 1<<62 - 1},
		{slow, 5, 1, 2, far},
		{slow, 5, 1, 1 << 62, far},
		{fast, 1 << 40, 1, 0, 1 << 40},
		{fast, far, 1, 1, far},
		{Estimator{0, 1, 0, spec.TokenBucket}, 5, 0, 1, far},
	} {
		if got := c.p.earliest(c.since, c.head, c.behind); got != c.want {
			t.Errorf("%+v: %d, want %d", c, got, c.want)
		}
	}
}
