package bucket

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// between returns a number from least to most. Each order of magnitude is as likely as the others, and so is each end.
func (d dice) between(least, most int64) int64 {
	inside := int64(float64(least) * math.Pow(float64(most)/float64(least), d.Float64()))
	return oneOf(d, []int64{least, most, inside, inside, inside, inside})
}

// steadySpec returns a limit of one rate, whose burst is the rate's count.
func (d dice) steadySpec(algorithm string) Spec {
	rate := Per(d.between(10, 1e9), time.Duration(d.between(1, int64(month/time.Second)))*time.Second)
	s := Spec{Algorithm: algorithm}
	switch variant := d.IntN(2) == 0; {
	case algorithm == "burst_average":
		s.Burst, s.BurstRate, s.BurstTime = rate.Count, Per(2*rate.Count, rate.Per), rate.Per
		s.BurstThreshold = Per(rate.Count/2, rate.Per)
	case algorithm == "leaky_bucket" && variant:
		s.Queue = rate.Count
	case algorithm == "fixed_window" && variant:
		s.Calendar = oneOf(d, []string{"hour", "day", "month"})
		rate.Per = nominal[s.Calendar]
	}
	s.Rates = []Rate{rate}
	return s
}

// send sends evenly spaced requests at a part of a rate, and returns the tokens that have passed.
func (k *key) send(requests, cost int64, rate Rate, load float64) (passed int64) {
	start, pause := k.now, float64(cost)*float64(rate.Per)/(load*float64(rate.Count))
	for i := range requests {
		if out, _ := k.meter.Take(&k.state, k.now, cost); out.OK {
			passed += cost
		}
		k.now = start.Add(time.Duration(float64(i+1) * pause))
	}
	return passed
}

func TestSteadyTrafficGetsItsRate(t *testing.T) {
	const periods, mostInPeriod = 4, 6 * DefaultMaxLog
	for _, algorithm := range Algorithms() {
		if algorithm == "concurrency" { // it has no rate
			continue
		}
		for i := range uint64(scale.Pick(8, 30)) {
			seed := scale.FirstSeed() + i
			d := dice{rand.New(rand.NewPCG(seed, 11))}
			s := d.steadySpec(algorithm)
			rate := s.Rates[0]
			cost := d.between((rate.Count+mostInPeriod-1)/mostInPeriod, max(1, rate.Count/20))
			inPeriod := func(load float64) int64 { return int64(load * float64(rate.Count) / float64(cost)) }
			start := t0.Add(time.Duration(d.Int64N(int64(rate.Per))))

			// Whole periods of single tokens would take too long under a large count, so those follow the larger costs.
			k := &key{meter: mustCompile(t, s), now: start}
			for _, part := range []struct{ requests, cost int64 }{{periods * inPeriod(0.9), cost}, {2 * DefaultMaxLog, 1}} {
				if denied := part.requests - k.send(part.requests, part.cost, rate, 0.9)/part.cost; denied > 0 {
					t.Errorf("seed %d: %v denies %d of %d requests of cost %d at 90%% of its rate",
						seed, k.meter, denied, part.requests, part.cost)
				}
			}

			k, load := &key{meter: k.meter, now: start}, oneOf(d, []float64{1.5, 2, 3})
			k.send(2*inPeriod(load), cost, rate, load) // uses up the burst
			got := float64(k.send(periods*inPeriod(load), cost, rate, load)) / float64(periods*rate.Count)
			if rounding := float64(cost) / float64(rate.Count); got < 0.95-rounding || got > 1.05 {
				t.Errorf("seed %d: %v passes %.0f%% of its rate to requests of cost %d at %v times that rate",
					seed, k.meter, 100*got, cost, load)
			}
		}
	}
}
