package distributed

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bench/internal/servers"
	"github.com/jatah-io/jatah/bench/report"
	"github.com/jatah-io/jatah/internal/testkit/proc"
)

const embeddedDoc = `50 000 users have 100/min with a burst of 100. Together they send 3000 requests a second to the
instances of a service. Each instance is a process with an embedded node or a Redis client, and they talk over the
loopback interface. Only one peer runs at a time.

Equal peers have the default settings. In "3 stateful", all other nodes are stateless, and the limit has mode hybrid.

The load is an open loop: requests start at random moments, each on a goroutine of its own.
A latency is the time of the call, with two readings of the clock.

Processor time is that of all processes, including Redis and all that the nodes do in the background. The load itself
costs time to sleep and to wake, which the rows "no limiter" show. The added processor time is the difference from them.

A fallback decides when an owner is late. If that happens often, the machine is too small for so many nodes.`

// The limiters that the instances can have.
const (
	noLimiter   = "no limiter"
	redisRate   = "redis_rate"
	equalPeers  = "jatah, equal peers"
	fewStateful = "jatah, 3 stateful"
)

const statefulNodes = 3

// fleet is a number of instances with the same limiter.
type fleet struct {
	limiter   string
	instances int
}

func (f fleet) String() string { return fmt.Sprintf("%d instances: %s", f.instances, f.limiter) }

// fleets are measured in this order, and the first of each size has no limiter. Each size has the topology that suits
// it. Thirty equal peers would overload a small machine, so the suite life measures those.
var fleets = []fleet{
	{noLimiter, 3}, {redisRate, 3}, {equalPeers, 3},
	{noLimiter, 30}, {redisRate, 30}, {fewStateful, 30},
}

// Embedded is the suite of an ordinary limit under an ordinary load.
func Embedded() report.Suite {
	summary := report.Summary{
		Conditions: "50,000 users with a limit of 100/min send 3,000 requests per second. CPU time is what the limiter\n" +
			"adds to all processes. They share one machine, which inflates the latency of Redis at 30 instances.",
		Columns: []report.Column{
			{Label: "CPU µs per request", Case: "added processor time", Unit: "µs"},
			{Label: "median µs", Case: "latency p50", Unit: "µs"},
			{Label: "p99 µs", Case: "latency p99", Unit: "µs"},
		},
	}
	for _, f := range fleets {
		if f.limiter != noLimiter {
			summary.Peers = append(summary.Peers, f.String())
		}
	}
	return report.Suite{
		Name: "embedded", Doc: embeddedDoc, Modules: modules[:2], Run: runEmbedded, Check: checkEmbedded, Summary: summary,
	}
}

func runEmbedded(ctx context.Context, o report.Options, emit func(report.Sample)) error {
	program, err := servers.BuildHere(ctx, o.Dir, "github.com/jatah-io/jatah/bench/cmd/instance")
	if err != nil {
		return err
	}
	length, measured := 10*time.Second, fleets
	if o.Short {
		length, measured = time.Second, fleets[:3]
		o.Rounds = 1
	}
	for round := range o.Rounds {
		var ofLoad time.Duration
		for _, f := range measured {
			got, err := f.measure(ctx, program, o.Dir, length)
			if errors.Is(err, exec.ErrNotFound) && o.Short {
				o.Log("Redis is left out: %v", err)
				continue
			}
			if err != nil {
				return fmt.Errorf("%v: %w", f, err)
			}
			if f.limiter == noLimiter {
				ofLoad = got.CPU // all fleets of one size send the same requests
			}
			got.emit(f.String(), ofLoad, emit)
		}
		o.Log("embedded: round %d of %d", round+1, o.Rounds)
	}
	return nil
}

// start starts the instances from a template, and returns their addresses when all are ready.
func (f fleet) start(ctx context.Context, program, dir string, in instance, all *cleanup) ([]string, error) {
	free, err := proc.Addresses(2 * f.instances)
	if err != nil {
		return nil, err
	}
	addrs, binds := free[:f.instances], free[f.instances:]
	procs := make([]*proc.Process, f.instances)
	for i := range procs {
		in.Index, in.Addr, in.Bind = i, addrs[i], binds[i]
		switch f.limiter {
		case equalPeers:
			in.Join = binds[0]
		case fewStateful:
			in.Join, in.Mode, in.Stateless = binds[0], jatah.Hybrid, i >= statefulNodes
		}
		text, _ := json.Marshal(in) // strings and numbers cannot fail
		procs[i], err = proc.Start(ctx, proc.Spec{Program: program, Args: []string{string(text)}, Dir: dir})
		if err != nil {
			return nil, err
		}
		all.add(procs[i].Kill)
		sleep(ctx, 137*time.Millisecond) // so that the nodes do not tick in step
	}
	for i, p := range procs {
		if err := p.WaitReady(ctx, proc.HTTPReady("http://"+addrs[i]+"/ready")); err != nil {
			return nil, err
		}
	}
	return addrs, nil
}

// measure starts the fleet, warms it up, measures it and stops it.
func (f fleet) measure(ctx context.Context, program, dir string, length time.Duration) (sum result, err error) {
	var all cleanup
	defer func() { err = errors.Join(err, all.run()) }()
	server := new(servers.Group)
	if f.limiter == redisRate {
		if server, err = servers.Redis(ctx, dir); err != nil {
			return sum, err
		}
		all.add(server.Stop)
	}
	in := instance{Instances: f.instances, WarmUp: length / 2, Length: length, Redis: server.Addr}
	addrs, err := f.start(ctx, program, dir, in, &all)
	if err != nil {
		return sum, err
	}
	results, errs := make([]result, len(addrs)), make([]error, len(addrs))
	var loads sync.WaitGroup
	for i, addr := range addrs {
		loads.Go(func() { errs[i] = proc.GetJSON(ctx, "http://"+addr+"/load", &results[i]) })
	}
	sleep(ctx, in.WarmUp)
	before, errBefore := servers.CPU(server.Procs)
	loads.Wait()
	after, errAfter := servers.CPU(server.Procs)
	sum.CPU = after - before
	for _, r := range results {
		sum.CPU += r.CPU
		sum.Latencies = append(sum.Latencies, r.Latencies...)
		sum.Waited += r.Waited
		sum.Fallbacks += r.Fallbacks
		sum.Denied += r.Denied
	}
	if f.limiter == redisRate {
		sum.Waited = len(sum.Latencies)
	}
	return sum, errors.Join(append(errs, errBefore, errAfter)...)
}

// emit reports the result. ofLoad is the processor time of the same load without a limiter.
func (r result) emit(peer string, ofLoad time.Duration, emit func(report.Sample)) {
	figure := func(name, unit string, value float64) {
		emit(report.Sample{Case: name, Peer: peer, Unit: unit, Value: value})
	}
	slices.Sort(r.Latencies)
	calls := float64(len(r.Latencies))
	figure("processor time", "µs", report.Micros(r.CPU)/calls)
	figure("added processor time", "µs", report.Micros(r.CPU-ofLoad)/calls)
	figure("latency p50", "µs", report.Micros(r.Latencies[int(0.5*calls)]))
	figure("latency p99", "µs", report.Micros(r.Latencies[int(0.99*calls)]))
	figure("waited", "%", 100*float64(r.Waited)/calls)
	figure("by fallback", "%", 100*float64(r.Fallbacks)/calls)
	figure("denied", "%", 100*float64(r.Denied)/calls)
}

// mostWaited is a percentage that no noise explains. The goal is 1, and without an allowance it is above 50.
const mostWaited = 10

// checkEmbedded looks at three nodes. It leaves out processor time, which a busy machine changes too much.
func checkEmbedded(set report.Set) (bad []error) {
	ours, theirs := fleet{equalPeers, 3}.String(), fleet{redisRate, 3}.String()
	if denied, ok := set.Median("denied", "%", ours); !ok || denied > 0 {
		bad = append(bad, fmt.Errorf("embedded: %s: %.3g %% were denied, want none", ours, denied))
	}
	if waited, ok := set.Median("waited", "%", ours); !ok || waited > mostWaited {
		bad = append(bad, fmt.Errorf("embedded: %s: %.3g %% waited, want at most %d", ours, waited, mostWaited))
	}
	our, _ := set.Median("latency p50", "µs", ours)
	if their, ok := set.Median("latency p50", "µs", theirs); ok && our > their {
		bad = append(bad, fmt.Errorf("embedded: %s: the median is %.1f µs, of %s %.1f µs", ours, our, redisRate, their))
	}
	return bad
}
