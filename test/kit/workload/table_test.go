package workload

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
)

var (
	tableTraces = flag.String("traces", "", "print the table of TestTable for the traces in this `folder`")
	tableSticky = flag.Int("sticky", 0, "the `percentage` of requests that go to the usual instance of their key")
	tableHybrid = flag.Bool("hybrid", false, "use mode hybrid")
)

// TestTable prints the rows of the suite traces and some others, with the bytes, the memory and the error of Remaining.
func TestTable(t *testing.T) {
	if *tableTraces == "" {
		t.Skip("needs -traces")
	}
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	traces, err := Read(*tableTraces)
	if err != nil {
		t.Fatal(err)
	}
	mode := jatah.Auto
	if *tableHybrid {
		mode = jatah.Hybrid
	}
	daily := api(jatah.PerDay(10_000), 0)
	daily[0].Algorithm = "fixed_window"
	rows := []struct {
		name string
		Workload
	}{
		{"100perMin", PerMinute}, {"burst20", SmallBurst}, {"10perS", PerSecond}, {"twoRates", TwoRates},
		{"costs", Costs}, {"100per15m", QuarterHour}, {"5000cold", Customers}, {"5000steady", SteadyCustomers},
		{"llm", LLM}, {"bots", Botnet(50)},
		{"ownWeb60perH", Workload{limits: api(jatah.PerHour(60), 0), traffic: web}},
		{"ownLogins", Workload{limits: api(jatah.Per(5, 15*time.Minute), 0), traffic: other("ssh.txt", 0, 9000)}},
		{"ownLogins50", Workload{limits: api(jatah.PerHour(50), 0), traffic: other("ssh.txt", 0, 9000)}},
		{"ownChatPerDay", Workload{limits: api(jatah.PerDay(2_000_000), 0), traffic: other("llm-conv.txt", 50, 9000)}},
		{"ownZipfDaily", Workload{limits: daily, traffic: zipf(20_000)}},
		{"ownSlowBots", Workload{limits: QuarterHour.limits, traffic: Botnet(50).traffic}},
	}
	for _, row := range rows {
		for _, f := range []Fleet{{0, 5, *tableSticky}, {3, 10, *tableSticky}, {3, 50, *tableSticky}} {
			t.Run(fmt.Sprintf("%s/%d", row.name, f.Instances), func(t *testing.T) {
				got := row.Play(t, traces, f, mode, Span)
				e := got.Errors
				fmt.Printf("%-14s %-7v wait %5.1f%% (far %5.1f) packets %5.2f bytes %5.0f memory %6d kB guessed %4.1f%% "+
					"remaining %+5.1f..%+5.1f%% (p99 %+5.1f, old %.1f) excess %g false %d failed %d bots wait %.0f%%\n", row.name, f,
					got.Ordinary.Percent(), got.Far.Percent(), got.Packets, got.Bytes, got.Memory>>10,
					100*float64(got.Guessed)/float64(got.Ordinary.Requests), e[0], e[len(e)-1], e[len(e)*99/100], got.OldError,
					got.OverAdmission, got.FalseDenials, got.Failed, got.Hostile.Percent())
			})
		}
	}
}

// other plays the first events of another trace. If clients is not 0, they go to so many keys at random.
func other(file string, clients, events int) traffic {
	return func(t *testing.T, _ Traces, limits []jatah.Limit) Script {
		all, err := readTrace(filepath.Join(*tableTraces, file))
		if err != nil {
			t.Skip(err)
		}
		rng := random(5)
		all = slices.Clone(all[:min(len(all), events)])
		for i := range all {
			if clients > 0 {
				all[i].Client = fmt.Sprint(rng.IntN(clients))
			} else {
				all[i].At += within(rng, time.Second) // the log has only whole seconds
			}
		}
		return all.sorted().fold(t, limits, 1)
	}
}

// zipf is many customers of whom a few send most requests. The busiest has used 60% of its quota, and the hundredth 6%.
func zipf(keys int) traffic {
	return func(_ *testing.T, _ Traces, limits []jatah.Limit) (s Script) {
		rng := random(6)
		rank := rand.NewZipf(rng, 1.1, 10, uint64(keys-1))
		for i := range keys {
			at := within(rng, warmUp/2).Truncate(10 * time.Millisecond)
			s.WarmUp = append(s.WarmUp, single(at, fmt.Sprint(i), 1+limits[0].Capacity()*6/int64(10+i)))
		}
		for at := time.Duration(0); at < Span; at += time.Second / 600 {
			s.Measured = append(s.Measured, single(at, fmt.Sprint(rank.Uint64()), 1))
		}
		return s
	}
}
