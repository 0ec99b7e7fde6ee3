package distributed

import (
	"cmp"
	"context"
	"errors"
	"os/exec"
	"slices"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/jatah-io/jatah/bench/compare/report"
)

const speedDoc = `This suite measures decisions that count for several processes: the latency for one caller, and the
throughput for many. All peers get the same 1,000 keys in the same order, and the limits deny nothing. If a peer has
owners of keys, the caller calls a node that owns none of them. That is the peer's worst case.

Redis and gubernator are processes on the loopback interface. One Jatah node is embedded in this program, and two are
processes. The Go client calls one of these two, on a stream. All peers run all the time, but only one is called at a
time.

Processor time is that of the peer's processes and of this program. Each latency includes two readings of the clock.
No traffic is encrypted. Failures, denials and decisions of a fallback do not count.`

// Speed is the suite of latency and throughput.
func Speed() report.Suite {
	return report.Suite{
		Name: "distributed", Doc: speedDoc, Modules: modules, Run: runSpeed,
		Summary: report.Summary{
			Conditions: "1,000 keys under a limit that denies nothing. Jatah has three nodes.",
			Columns: []report.Column{
				{Label: "median µs, 1 caller", Case: "latency p50", Unit: "µs"},
				{Label: "p99 µs, 1 caller", Case: "latency p99", Unit: "µs"},
				{Label: "decisions/s, 64 callers", Case: "decisions callers=64", Unit: "decisions/s"},
			},
		},
	}
}

// modules lists the Go modules of the peers. The notes have the versions of the other programs.
var modules = []string{
	"github.com/go-redis/redis_rate/v10", "github.com/redis/go-redis/v9", "github.com/gubernator-io/gubernator/v2",
}

func runSpeed(ctx context.Context, o report.Options, emit func(report.Sample)) (err error) {
	var all cleanup
	defer func() { err = errors.Join(err, all.run()) }()
	var targets []target
	for _, start := range []func(context.Context, report.Options, *cleanup) ([]target, error){
		jatahTargets, redisTargets, gubernatorTargets,
	} {
		more, err := start(ctx, o, &all)
		if errors.Is(err, exec.ErrNotFound) && o.Short {
			o.Log("Redis is left out: %v", err)
		} else if err != nil {
			return err
		}
		targets = append(targets, more...)
	}
	length := time.Second
	if o.Short {
		length, o.Rounds = 100*time.Millisecond, 1
	}
	for round := range o.Rounds {
		o.Log("round %d of %d", round+1, o.Rounds)
		for _, t := range targets {
			if err := t.measure(ctx, length, emit); err != nil {
				return err
			}
		}
		slices.Reverse(targets) // so that a change of the machine's speed favours no peer
	}
	return nil
}

func (t target) measure(ctx context.Context, length time.Duration, emit func(report.Sample)) error {
	const callers = 64
	latency := hdrhistogram.New(1, int64(time.Hour), 3) // three significant digits
	_, errWarm := t.load(ctx, 1, length/2)
	one, errOne := t.timed(latency).load(ctx, 1, 2*length)
	_, errDial := t.load(ctx, callers, length/2) // opens the connections
	many, errMany := t.load(ctx, callers, length)
	if err := cmp.Or(errWarm, errOne, errDial, errMany); err != nil {
		return err
	}
	figure := func(name, unit string, value float64) {
		emit(report.Sample{Case: name, Peer: t.name, Unit: unit, Value: value, Note: t.note})
	}
	figure("latency p50", "µs", report.Micros(time.Duration(latency.ValueAtPercentile(50))))
	figure("latency p99", "µs", report.Micros(time.Duration(latency.ValueAtPercentile(99))))
	figure("processor time of a decision callers=64", "µs", report.Micros(many.cpu)/float64(many.decisions))
	figure("decisions callers=64", "decisions/s", float64(many.decisions)/many.took.Seconds())
	figure("not counted callers=1", "%", 100*float64(one.calls-one.decisions)/float64(one.calls))
	figure("not counted callers=64", "%", 100*float64(many.calls-many.decisions)/float64(many.calls))
	return nil
}

// cleanup is a list of functions that run in reverse order.
type cleanup []func() error

func (c *cleanup) add(f func() error) { *c = append(*c, f) }

func (c *cleanup) run() error {
	var errs []error
	for _, f := range slices.Backward(*c) {
		errs = append(errs, f())
	}
	return errors.Join(errs...)
}
