package local

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/jatah-io/jatah/bench/compare/internal/servers"
	"github.com/jatah-io/jatah/bench/compare/report"
)

// Units and parts of names, as the benchmarks print them.
const (
	cpuTime    = "cpu-ns/op"
	meanAllocs = "mean-allocs/op" // allocs/op is rounded down, which would hide an allocation in every second decision
	deniedKey  = "keys=1/result=denied"
	newKeys    = "keys=new/result=allowed"
	oneDenied  = deniedKey + "/goroutines=1"
)

func allowed(keys, goroutines int) string {
	return fmt.Sprintf("keys=%d/result=allowed/goroutines=%d", keys, goroutines)
}

// gubernator is opened by the benchmark in its own module.
var gubernator = Peer{Name: "gubernator",
	note: "as a library: one instance that owns every key, `GetRateLimits` called directly, without gRPC; " +
		"token bucket, its cache large enough for all keys; it makes messages for each request"}

const takeDoc = `Each peer decides about one token of one key, in one process. The keys are known, and used evenly.
A bucket has a burst of 100, and refills a token each nanosecond. The other libraries' windows last an hour,
and have the tokens of that hour. So no peer denies, except with result=denied. A single wrong answer fails the run.

- With keys=new, an operation is the first request of each of a million keys. It includes building the keys.
- ns/op is time on the clock, for all goroutines together. CPU time and allocations include work in the background.

All times include drawing the key from a list, and two calls through function values.`

// Suite is the suite local, which publishes BenchmarkTake.
func Suite() report.Suite {
	return report.Suite{
		Name: "local", Doc: takeDoc, Check: checkTake,
		Modules: []string{"github.com/go-chi/httprate", "github.com/gubernator-io/gubernator/v2",
			"github.com/sethvargo/go-limiter", "github.com/throttled/throttled/v2",
			"github.com/ulule/limiter/v3", "go.uber.org/ratelimit", "golang.org/x/time"},
		Run: benchmark{"BenchmarkTake", "300ms", append(Peers(), gubernator)}.run,
		Summary: report.Summary{
			Conditions: "Nanoseconds per decision, with a burst of 100.",
			Columns: []report.Column{
				{Label: "1 key", Case: allowed(1, 1), Unit: "ns/op"},
				{Label: "1 key, 2 goroutines", Case: allowed(1, 2), Unit: "ns/op"},
				{Label: "10 000 keys", Case: allowed(10_000, 1), Unit: "ns/op"},
				{Label: "20 000 keys", Case: allowed(20_000, 1), Unit: "ns/op"},
				{Label: "40 000 keys", Case: allowed(40_000, 1), Unit: "ns/op"},
				{Label: "100 000 keys", Case: allowed(100_000, 1), Unit: "ns/op"},
				{Label: "a million keys", Case: allowed(1_000_000, 1), Unit: "ns/op"},
				{Label: "a new key", Case: newKeys, Unit: "ns/key"},
				{Label: "a denial", Case: oneDenied, Unit: "ns/op"},
			},
		},
	}
}

// checkTake fails only on allocations and on ratios that no noise explains.
func checkTake(set report.Set) (bad []error) {
	const (
		behind     = 2    // the fastest peers also spend most of their time on the clock, and runs differ by this factor
		mostAllocs = 0.05 // allows for the node's ticks in the background
	)
	for _, c := range []string{allowed(1, 1), oneDenied} {
		for _, p := range []string{baseline, fixedWindow, slidingWindow} {
			if allocs, ok := set.Median(c, meanAllocs, p); !ok || allocs > mostAllocs {
				bad = append(bad, fmt.Errorf("%s: %s allocates %.3f times per decision, want 0", c, p, allocs))
			}
		}
	}
	for _, c := range []string{allowed(1, 1), allowed(10_000, 1)} {
		ours, ok := set.Median(c, cpuTime, baseline)
		if !ok {
			bad = append(bad, fmt.Errorf("%s: %s was not measured", c, baseline))
		}
		for _, p := range append(Peers(), gubernator) {
			theirs, ok := set.Median(c, cpuTime, p.Name)
			if ok && !strings.HasPrefix(p.Name, baseline) && ours > behind*theirs {
				bad = append(bad, fmt.Errorf("%s: %s takes %.1f ns, %s %.1f ns", c, baseline, ours, p.Name, theirs))
			}
		}
	}
	return bad
}

const middlewareDoc = `One goroutine sends requests from 1,000 addresses through a middleware to an empty handler.
There is no network, and both peers send their default headers: Jatah five, httprate three.

- one is a limit per minute for each address.
- two adds a limit per day. httprate needs two middlewares for that.
- parent is one, under a total for all addresses. httprate needs two middlewares here too.
- permit is a concurrency limit, and observed is one limit that looks at the status of the response.

CPU time includes garbage collection, with 8 MB of other data on the heap, and the peer's work in the background.`

// Middleware is the suite middleware, which publishes BenchmarkMiddleware.
func Middleware() report.Suite {
	run := func(ctx context.Context, o report.Options, emit func(report.Sample)) error {
		if o.Short {
			o.Rounds = 1 // the suite has no bound that needs a median
		}
		return benchmark{"BenchmarkMiddleware", "500ms", []Peer{{Name: baseline}, {Name: "httprate"}}}.run(ctx, o, emit)
	}
	return report.Suite{
		Name: "middleware", Doc: middlewareDoc, Modules: []string{"github.com/go-chi/httprate"}, Run: run,
		Summary: report.Summary{
			Conditions: "Nanoseconds of CPU time per allowed request, in one process.",
			Columns: []report.Column{
				{Label: "one limit", Case: "limits=one/result=allowed", Unit: cpuTime},
				{Label: "two limits", Case: "limits=two/result=allowed", Unit: cpuTime},
				{Label: "a limit with a parent", Case: "limits=parent/result=allowed", Unit: cpuTime},
			},
		},
	}
}

// benchmark is a Benchmark function whose sub-benchmarks begin with the label of a peer.
type benchmark struct {
	name, benchtime string
	peers           []Peer
}

// run calls go test once for each round. With -count, a peer would have all its rounds in a row, so a slow moment of
// the machine could decide its median.
func (b benchmark) run(ctx context.Context, o report.Options, emit func(report.Sample)) error {
	root, err := servers.Root(ctx)
	if err != nil {
		return err
	}
	args := []string{"test", "-run=^$", "-bench=^" + b.name + "$", "-benchtime=" + b.benchtime}
	dirs := []string{"bench/compare"}
	if o.Short {
		args = append(args, "-short", "-benchtime=100ms") // long enough for one tick of a node
	}
	if o.Gubernator != nil {
		dirs = append(dirs, "bench/compare/gubernator")
	}
	for round := range o.Rounds {
		o.Log("round %d of %d", round+1, o.Rounds)
		for _, dir := range dirs {
			cmd := exec.CommandContext(ctx, "go", args...)
			cmd.Dir = filepath.Join(root, dir)
			cmd.WaitDelay = time.Second // after an interrupt, closes the pipe, which ends the test binary at its next result
			out, err := cmd.CombinedOutput()
			if err != nil {
				return fmt.Errorf("%s: %w\n%s", cmd, cmp.Or(ctx.Err(), err), out)
			}
			b.parse(string(out), emit)
		}
	}
	return nil
}

// parse emits the results in the output of go test. A line has a name, GOMAXPROCS unless it is 1, the number of
// iterations, and pairs of a value and a unit.
func (b benchmark) parse(out string, emit func(report.Sample)) {
	for _, p := range b.peers {
		result := regexp.MustCompile(b.name + "/" + p.label() + `/(\S+?)(?:-\d+)?\s+\d+\s(.*)`)
		for _, m := range result.FindAllStringSubmatch(out, -1) {
			for f := strings.Fields(m[2]); len(f) >= 2; f = f[2:] {
				if value, err := strconv.ParseFloat(f[0], 64); err == nil && f[1] != "allocs/op" {
					emit(report.Sample{Case: m[1], Peer: p.Name, Unit: f[1], Value: value, Note: p.note})
				}
			}
		}
	}
}
