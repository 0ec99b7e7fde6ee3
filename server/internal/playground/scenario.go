package playground

import (
	"slices"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/spec"
)

// The ranges of the settings. A sliding log stays exact, because maxBurst is below bucket.DefaultMaxLog.
const (
	maxRate   = 1000
	maxBurst  = 1000
	maxDemand = 5000
	maxPage   = 500
)

// enoughArrivals draw a smooth curve. If a demand has more requests, several may arrive at once, to bound the work.
const enoughArrivals = 4000

// burstFactor is how many times faster than its rate burst_average is during a burst.
const burstFactor = 4

// algorithms are those that have a rate, in the order of the page.
var algorithms = []string{
	spec.TokenBucket, spec.FixedWindow, spec.LeakyBucket, spec.SlidingLog, spec.SlidingWindow,
	spec.AnchoredWindow, spec.BurstAverage,
}

// scenario is a limit and the demand of one client. Its clock starts at 0, which is also the edge of a fixed window.
type scenario struct {
	rate      bucket.Rate
	burst     int64
	algorithm string // the one to copy

	demand  bucket.Rate // while the client is sending
	pattern string
	page    int64 // the requests of one page load
}

func readScenario(f *form) scenario {
	per := map[string]time.Duration{"s": time.Second, "min": time.Minute, "h": time.Hour}[f.choice("per", "s", "min", "h")]
	return scenario{
		rate:      bucket.Per(f.count("rate", maxRate), per),
		burst:     f.count("burst", maxBurst),
		algorithm: f.choice("algorithm", algorithms...),
		demand:    bucket.Per(f.count("demand", maxDemand), per),
		pattern:   f.choice("pattern", "steady", "pages", "flood", "edge"),
		page:      f.count("page", maxPage),
	}
}

// window is the time in which the rate adds up to the burst, rounded down to four digits. A longer window would deny a
// demand that equals the rate. This one is less than 0.1 % too short, so it still denies any higher demand.
func (s scenario) window() time.Duration {
	exact := bucket.Recovery(s.burst, s.rate)
	unit := time.Duration(1)
	for exact > 10_000*unit && unit < time.Second {
		unit *= 10
	}
	return exact.Truncate(unit)
}

// spec returns a limit of the algorithm with the scenario's long-term rate and about its burst, so that the algorithms
// can be compared. For example, 10/s with a burst of 100 becomes a window of 100 per 10 s, or a queue of 100.
func (s scenario) spec(algorithm string) bucket.Spec {
	spec := bucket.Spec{Algorithm: algorithm, Rates: []bucket.Rate{s.rate}}
	switch jatah.Algorithm(algorithm) {
	case jatah.TokenBucket:
		spec.Burst = s.burst
	case jatah.LeakyBucket:
		spec.Queue = s.burst
	case jatah.BurstAverage:
		spec.Burst = 2 // A bucket of 1 would overflow between two requests, and so stay below the rate.
		spec.BurstRate = bucket.Per(burstFactor*s.rate.Count, s.rate.Per)
		spec.BurstThreshold = s.rate
		spec.BurstTime = max(s.window(), 16*time.Millisecond)
	default:
		spec.Rates[0] = bucket.Per(s.burst, s.window())
	}
	return spec
}

// length returns the length of the timeline: enough for the bucket to empty and refill, and for some dozen requests.
// It is a round number, so that the axis stands still during small moves of a slider.
func (s scenario) length() time.Duration {
	lasts := bucket.BurstDuration(s.burst, s.rate, s.demand)
	drains := s.pattern == "flood" || s.pattern == "steady"
	// Ten windows suffice for any two positions of the sliders. Typed numbers may need more requests than we replay.
	isTooLong := lasts > 10*s.window() && bucket.BurstRequests(s.burst, s.rate, s.demand) > enoughArrivals
	if !drains || isTooLong {
		lasts = min(lasts, 3*s.window()/2)
	}
	needed := max(5*s.window()/2, 4*lasts, s.timeFor(40))
	for _, unit := range []time.Duration{time.Millisecond, time.Second, time.Minute} {
		for _, n := range []time.Duration{3, 6, 12, 30, 60, 120} {
			if n*unit >= needed {
				return n * unit
			}
		}
	}
	return (needed + 6*time.Hour - 1).Truncate(6 * time.Hour)
}

// timeFor returns how long the client takes to send n requests. Each gap between two requests is rounded up, because a
// bucket of one token denies a request that comes a nanosecond early.
func (s scenario) timeFor(n int64) time.Duration {
	count := time.Duration(s.demand.Count)
	return time.Duration(n) * ((s.demand.Per + count - 1) / count)
}

// sentIn returns how many requests the client sends in d.
func (s scenario) sentIn(d time.Duration) int64 {
	return int64(float64(d) * float64(s.demand.Count) / float64(s.demand.Per))
}

// batch is n requests. In a pattern they begin at the given time, and in an arrival they all come then.
type batch struct {
	at time.Duration
	n  int64
}

// batches returns the pattern of the demand. The batches are in order and do not overlap.
func (s scenario) batches(length time.Duration) []batch {
	switch s.pattern {
	case "flood":
		return []batch{{length / 15, s.sentIn(length / 3)}}
	case "edge":
		edge := (length/3 + s.window() - 1).Truncate(s.window())
		half := max(1, min(s.burst, s.sentIn(s.window())))
		return []batch{{max(0, edge-s.timeFor(half)), 2 * half}}
	case "pages":
		var pages []batch
		var loaded time.Duration
		for _, sixtieth := range []time.Duration{2, 13, 16, 19, 22, 40, 50} { // with a few impatient clicks in a row
			click := max(length/60*sixtieth, loaded)
			n := min(s.page, s.sentIn(length-click))
			pages = append(pages, batch{click, n})
			loaded = click + s.timeFor(n)
		}
		return pages
	}
	return []batch{{0, s.sentIn(length)}}
}

// arrivals returns the requests of the demand in order.
func (s scenario) arrivals(length time.Duration) []batch {
	batches := s.batches(length)
	var total int64
	for _, b := range batches {
		total += b.n
	}
	// Arrivals must be as frequent as the tokens of burst_average, or its small bucket would overflow between them.
	perToken := max(1, s.demand.Count/(burstFactor*s.rate.Count))
	together := min(total/enoughArrivals+1, perToken)
	var arrivals []batch
	for _, b := range batches {
		for i := int64(0); i < b.n; i += together {
			at := b.at + s.timeFor(i)
			arrivals = append(arrivals, batch{at, min(together, b.n-i)})
		}
	}
	return slices.DeleteFunc(arrivals, func(b batch) bool { return b.at >= length })
}
