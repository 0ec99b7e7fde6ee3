package bucket

import (
	"math"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestBurstMathEdgeCases(t *testing.T) {
	r := Per(10, time.Second)
	expect.Equal(t, "BurstDuration at the rate", BurstDuration(100, r, r), Never)
	expect.Equal(t, "BurstDuration below the rate", BurstDuration(0, r, Per(1, time.Second)), Never)
	expect.Equal(t, "BurstDuration without refill", BurstDuration(100, Rate{}, r), 10*time.Second)
	expect.Equal(t, "BurstDuration of a negative burst", BurstDuration(-5, r, Per(20, time.Second)), 0)
	expect.Equal(t, "BurstRequests at the rate", BurstRequests(100, r, r), math.MaxInt64)
	expect.Equal(t, "BurstRequests without refill", BurstRequests(100, Rate{}, r), 100)
	expect.Equal(t, "Recovery, rounded up", Recovery(1, Per(3, time.Second)), 333333334)
	expect.Equal(t, "Recovery without refill", Recovery(1, Rate{}), Never)
	expect.Equal(t, "Recovery of no tokens", Recovery(0, Rate{}), 0)
	expect.Equal(t, "Recovery that overflows", Recovery(math.MaxInt64, Per(1, year)), Never)
}

func TestABurstEndsAtTheFirstDenial(t *testing.T) {
	for _, burst := range []int64{1, 2, 7, 100} {
		for _, perSecond := range []int64{11, 16, 20, 50, 1000} {
			rate, arrivals := Per(10, time.Second), Per(perSecond, time.Second)
			meter, err := Compile(Spec{Rates: []Rate{rate}, Burst: burst})
			if err != nil {
				t.Fatal(err)
			}
			var state State
			var served int64
			var now time.Duration
			for ; ; served++ {
				now = time.Duration(served) * time.Second / time.Duration(perSecond)
				if outcome, _ := meter.Take(&state, Instant(now), 1); !outcome.OK {
					break
				}
			}
			what := meter.String() + " at " + arrivals.String()
			expect.Equal(t, "requests of "+what, BurstRequests(burst, rate, arrivals), served)
			expect.Equal(t, "duration of "+what, BurstDuration(burst, rate, arrivals), now)
		}
	}
}

// The formula agrees with the algorithm, for a client that sends whenever it has a token.
func TestAverageBurst(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"burst_rate=8/s,burst_threshold=1/s,burst_time=16s":         2 * time.Second,
		"burst_rate=8/s,burst_threshold=1/s,burst_time=16s,burst=9": time.Second,
		"burst_rate=7/s,burst_threshold=2/s,burst_time=32s":         10 * time.Second,
		"burst_rate=100/s,burst_threshold=99/s,burst_time=8s":       8 * time.Second,
	} {
		meter, err := Parse("2/s,algorithm=burst_average," + text)
		if err != nil {
			t.Fatal(err)
		}
		lasts, serves := AverageBurst(meter.Spec(), Rate{})
		expect.Equal(t, text, lasts, want)
		var state State
		var served int64
		for now := Instant(0); now < Instant(lasts); now = now.Add(meter.Wait(state, now, 1)) {
			state = meter.Charge(state, now, 1)
			served++
		}
		expect.Equal(t, text+": requests", serves, served)
		next := Instant(lasts + meter.Wait(state, Instant(lasts), 1))
		state = meter.Charge(state, next, 1)
		if wait := meter.Wait(state, next, 1); wait.Round(time.Millisecond) != time.Second/2 {
			t.Errorf("%s: after the burst, a token comes in %v", text, wait)
		}
	}
	s := Spec{Rates: []Rate{Per(1, time.Second)}, BurstRate: Per(8, time.Second), BurstThreshold: Per(4, time.Second),
		BurstTime: 16 * time.Second}
	lasts, _ := AverageBurst(s, Per(3, time.Second))
	expect.Equal(t, "a client below the threshold", lasts, Never)
}
