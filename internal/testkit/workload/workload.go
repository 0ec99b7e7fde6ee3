package workload

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// Workload is a kind of traffic under its limits.
type Workload struct {
	Name    string
	limits  []jatah.Limit // a request takes from all of them; the first is named "api"
	traffic traffic
}

// traffic returns requests in any order, and without their nodes.
type traffic func(*testing.T, Traces, []jatah.Limit) Script

// These workloads have about 600 requests a second.
var (
	PerMinute   = Workload{"web, 100/min", api(jatah.PerMinute(100), 0), web}
	SmallBurst  = Workload{"web, 100/min, burst 20", api(jatah.PerMinute(100), 20), web}
	PerSecond   = Workload{"web, 10/s", api(jatah.PerSecond(10), 0), web}
	QuarterHour = Workload{"web, 100/15m", api(jatah.Per(100, 15*time.Minute), 0), web}
	TwoRates    = Workload{"web, 100/min and 10000/day",
		[]jatah.Limit{{Name: "api", Rates: []jatah.Rate{jatah.PerMinute(100), jatah.PerDay(10_000)}}}, web}
	TwoLimits = Workload{"web, 100/min and a daily limit",
		append(api(jatah.PerMinute(100), 0), jatah.Limit{Name: "daily", Rate: jatah.PerDay(10_000)}), web}
	Parent = Workload{"web, 100/min with a parent",
		[]jatah.Limit{{Name: "api", Rate: jatah.PerMinute(100), Parent: "total"}}, web}
	Costs           = Workload{"web, 100/min, costs of 1, 5 and 10", api(jatah.PerMinute(100), 0), weighted}
	Customers       = Workload{"generated customers, 5000/h, cold start", api(jatah.PerHour(5000), 0), customers(0)}
	SteadyCustomers = Workload{"generated customers, 5000/h, steady state", Customers.limits, customers(time.Minute)}
	DailyCustomers  = Workload{"20,000 generated customers, 10000/day",
		[]jatah.Limit{{Name: "api", Rate: jatah.PerDay(10_000), Algorithm: jatah.FixedWindow}}, skewedCustomers}
	LLM       = Workload{"LLM, 30,000 tokens/min", api(jatah.PerMinute(30_000), 0), llm(50)}
	SharedLLM = Workload{"LLM, one key, 450,000 tokens/min", api(jatah.PerMinute(450_000), 0), llm(1)}
)

func api(rate jatah.Rate, burst int64) []jatah.Limit {
	return []jatah.Limit{{Name: "api", Rate: rate, Burst: burst}}
}

func single(at time.Duration, key string, cost int64) Request {
	return Request{At: at, Parts: []Charge{{"api", key, cost}}}
}

func web(t *testing.T, from Traces, limits []jatah.Limit) Script { return from.web.fold(t, limits, 2) }

// weighted gives one web request in five a cost of 5, and one in twenty a cost of 10.
func weighted(t *testing.T, from Traces, limits []jatah.Limit) Script {
	rng := random(3)
	from.web = slices.Clone(from.web)
	for i := range from.web {
		switch n := rng.IntN(20); {
		case n == 0:
			from.web[i].Cost = 10
		case n <= 4:
			from.web[i].Cost = 5
		}
	}
	return web(t, from, limits)
}

// llm assigns the calls to clients at random, because the trace names none.
func llm(clients int) traffic {
	return func(t *testing.T, from Traces, limits []jatah.Limit) Script {
		calls, rng := slices.Clone(from.llm), random(3)
		for i := range calls {
			calls[i].Client = fmt.Sprint(rng.IntN(clients))
		}
		return calls.fold(t, limits, 1)
	}
}

// customers have used up to 80% of their quota. They are generated, because no client of the web log gets so far.
//
// Their traffic runs for the time lead before it is measured. Without a lead, most requests are a key's first at their
// node.
func customers(lead time.Duration) traffic {
	return func(_ *testing.T, _ Traces, limits []jatah.Limit) (s Script) {
		const keys, gap = 2000, time.Second / 600
		rng, mostUsed := random(3), limits[0].Capacity()*8/10
		for i := range keys {
			s.WarmUp = append(s.WarmUp, single(within(rng, warmUp), fmt.Sprint(i), 1+rng.Int64N(mostUsed)))
		}
		for at := time.Duration(0); at < lead; at += gap {
			s.WarmUp = append(s.WarmUp, single(warmUp+at, fmt.Sprint(rng.IntN(keys)), 1))
		}
		for at := time.Duration(0); at < Span; at += gap {
			s.Measured = append(s.Measured, single(at, fmt.Sprint(rng.IntN(keys)), 1))
		}
		return s
	}
}

// skewedCustomers are many customers, of whom a few send most requests. The busiest has used 60% of its quota, and the
// hundredth about 6%.
func skewedCustomers(_ *testing.T, _ Traces, limits []jatah.Limit) (s Script) {
	const keys = 20_000
	rng := random(6)
	rank := rand.NewZipf(rng, 1.1, 10, keys-1)
	for i := range keys {
		at := within(rng, warmUp/2).Truncate(10 * time.Millisecond)
		s.WarmUp = append(s.WarmUp, single(at, fmt.Sprint(i), 1+limits[0].Capacity()*6/int64(10+i)))
	}
	for at := time.Duration(0); at < Span; at += time.Second / 600 {
		s.Measured = append(s.Measured, single(at, fmt.Sprint(rank.Uint64()), 1))
	}
	return s
}

// Botnet is the web traffic beside bots that have spent their bursts, and together send 1,000 requests a second.
func Botnet(thousands int) Workload {
	attack := func(t *testing.T, from Traces, limits []jatah.Limit) Script {
		s, rng := web(t, from, limits), random(3)
		for i := range 1000 * thousands {
			at := within(rng, warmUp).Truncate(10 * time.Millisecond) // fewer moments are cheaper to simulate
			s.WarmUp = append(s.WarmUp, single(at, fmt.Sprint("bot", i), limits[0].Capacity()))
		}
		for at := time.Duration(0); at < Span; at += time.Millisecond {
			q := single(at, fmt.Sprint("bot", rng.IntN(1000*thousands)), 1)
			q.Hostile = true
			s.Measured = append(s.Measured, q)
		}
		return s
	}
	name := fmt.Sprintf("web, 300/10m, beside %d,000 bots", thousands)
	return Workload{name, api(jatah.Per(300, 10*time.Minute), 0), attack}
}

// AtRate is [PerMinute] with as many keys as send about so many requests a second.
func AtRate(perSecond int) Workload {
	resized := func(t *testing.T, from Traces, limits []jatah.Limit) Script {
		copies := float64(perSecond) * Span.Seconds() / float64(len(from.web))
		s := from.web.fold(t, limits, int(math.Ceil(copies)))
		surplus := func(q Request) bool {
			return float64(crc32.ChecksumIEEE([]byte(q.Parts[0].Key)))/math.MaxUint32 > copies/math.Ceil(copies)
		}
		return Script{slices.DeleteFunc(s.WarmUp, surplus), slices.DeleteFunc(s.Measured, surplus)}
	}
	return Workload{PerMinute.Name, PerMinute.limits, resized}
}

// Fleet has instances that get the requests in turn. They are instances if there are servers, and otherwise peers.
type Fleet struct{ Servers, Instances int }

func (f Fleet) String() string {
	if f.Servers == 0 {
		return fmt.Sprint(f.Instances, " peers")
	}
	return fmt.Sprint(f.Servers, "+", f.Instances)
}

// Play starts a fleet in a new bubble, and measures the workload for a length of at most [Span].
func (w Workload) Play(t *testing.T, from Traces, f Fleet, mode jatah.Mode, length time.Duration) (got Figures) {
	s := w.traffic(t, from, w.limits)
	s.Measured = slices.DeleteFunc(s.Measured, func(q Request) bool { return q.At >= length })
	const greetings = 400 // so that the instances have met the owners, as in a service that has been running
	for i := range greetings {
		q := Request{At: warmUp * time.Duration(i) / greetings}
		for _, l := range w.limits {
			q.Parts = append(q.Parts, Charge{l.Name, fmt.Sprint("warm", i), 1})
		}
		s.WarmUp = append(s.WarmUp, q)
	}
	for _, phase := range [][]Request{s.WarmUp, s.Measured} {
		slices.SortStableFunc(phase, func(a, b Request) int { return cmp.Compare(a.At, b.At) })
		for i := range phase {
			phase[i].Node = i % f.Instances
		}
	}
	limits := slices.Clone(w.limits)
	if parent := limits[0].Parent; parent != "" {
		limits = append(limits, jatah.Limit{Name: parent, Rate: jatah.PerMinute(100_000)})
	}
	for i := range limits {
		limits[i].Mode = mode
	}
	synctest.Test(t, func(t *testing.T) {
		c := testnode.StartFleet(t, scale.FirstSeed(), f.Servers, f.Instances, limits)
		got = s.Play(t, c.Net, c.Nodes()[f.Servers:], limits)
		for _, node := range c.Nodes() {
			got.Memory += node.Inspect().Stats().Memory.Used
		}
	})
	return got
}
