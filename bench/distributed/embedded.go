package distributed

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/sethvargo/go-limiter/memorystore"

	"github.com/jatah-io/jatah/bench/report"
)

const embeddedDoc = `50 000 users have 100/min with a burst of 100. Together they send 6000 requests a second.
Each request goes to any Jatah node, or to any of three Redis clients. All nodes are embedded in this program, and talk
over the loopback interface. Only one peer runs at a time.

The load is an open loop. Each millisecond it starts six requests, each on a goroutine of its own, and awaits no answer.
A latency is the time of the call, with two readings of the clock.

The processor time of Jatah is that of this whole process, with all nodes and their work in the background.
The processor time of Redis is that of the server and of this process, which has the clients.
The load itself costs time to sleep and to wake, the same for all peers. Each round measures that time with a peer that
does nothing. The row "no limiter" shows it, and it is subtracted from the other rows.

Two more rows show what no cluster can go below. In "jatah, 3 idle nodes" the nodes run, but the load calls nobody.
In "go-limiter" the load calls a library in this process, which counts for no other process.

A fallback decides when an owner is late. If that happens often, the machine is too small for so many nodes.`

const (
	embeddedUsers = 50_000
	loadStep      = time.Millisecond
	perStep       = 6 // requests

	noLimiter = "no limiter"
	redisRate = "redis_rate"
)

// ordinary is a limit that people have. No user of the load comes near it.
var ordinary = rule{"ordinary", 100, time.Minute, 100}

func embeddedName(nodes int) string { return fmt.Sprintf("jatah, %d nodes", nodes) }

// Embedded is the suite of an ordinary limit under an ordinary load.
func Embedded() report.Suite {
	return report.Suite{
		Name: "embedded", Doc: embeddedDoc, Baseline: redisRate, Modules: modules[:2],
		Run: runEmbedded, Check: checkEmbedded,
		Summary: report.Summary{
			Title: "Embedded nodes beside Redis",
			Conditions: "50 000 users of 100/min send 6000 requests a second, on loopback.\n" +
				"Processor time is that of all nodes, or of Redis and its client, for each request.",
			Ours:   []string{embeddedName(3), embeddedName(10), embeddedName(30)},
			Others: []string{redisRate},
			Columns: []report.Column{
				{Label: "processor µs", Case: "processor time", Unit: "µs"},
				{Label: "median µs", Case: "latency p50", Unit: "µs"},
				{Label: "p99 µs", Case: "latency p99", Unit: "µs"},
				{Label: "% that wait", Case: "waited", Unit: "%"},
				{Label: "% by fallback", Case: "by fallback", Unit: "%"},
			},
		},
	}
}

// A contender is a target that counts its decisions that waited for the network.
type contender struct {
	*target
	waited func() uint64 // nil: each decision waits
}

type openContender func(ctx context.Context, dir string, all *cleanup) (contender, error)

func runEmbedded(ctx context.Context, o report.Options, emit func(report.Sample)) error {
	length := 10 * time.Second
	opens := []openContender{openNothing, openNodes(3), openRedisRate, openNodes(10), openNodes(30),
		openIdleNodes, openLibrary}
	if o.Short {
		length = time.Second
		opens = opens[:3]
		o.Rounds = 1
	}
	for round := range o.Rounds {
		var ofLoad time.Duration // set by the first turn
		for _, open := range opens {
			got, err := playTurn(ctx, open, o.Dir, length)
			if errors.Is(err, exec.ErrNotFound) && o.Short {
				o.Log("Redis is left out: %v", err)
				continue
			}
			if err != nil {
				return err
			}
			got.emit(ofLoad, emit)
			if got.peer == noLimiter {
				ofLoad = got.cpu
			}
		}
		o.Log("embedded: round %d of %d", round+1, o.Rounds)
	}
	return nil
}

func openNothing(context.Context, string, *cleanup) (contender, error) {
	t := &target{name: noLimiter, note: "allows each request at once: the cost of the load", clients: 1}
	t.take = func(context.Context, int, []string) (answer, error) { return one(true), nil }
	return contender{t, func() uint64 { return 0 }}, nil
}

func openIdleNodes(ctx context.Context, dir string, all *cleanup) (contender, error) {
	if _, err := openNodes(3)(ctx, dir, all); err != nil {
		return contender{}, err
	}
	c, err := openNothing(ctx, dir, all)
	c.name = "jatah, 3 idle nodes"
	c.note = "gossip, leases and ticks, without any decision"
	return c, err
}

func openLibrary(ctx context.Context, _ string, all *cleanup) (contender, error) {
	store, err := memorystore.New(&memorystore.Config{Tokens: 100, Interval: time.Minute})
	if err != nil {
		return contender{}, err
	}
	all.add(func() error { return store.Close(ctx) })
	t := &target{name: "go-limiter", note: "one process without a network: a map and a lock", clients: 1}
	t.take = func(ctx context.Context, _ int, keys []string) (answer, error) {
		_, _, _, ok, err := store.Take(ctx, keys[0])
		return one(ok), err
	}
	return contender{t, func() uint64 { return 0 }}, nil
}

func openRedisRate(ctx context.Context, dir string, all *cleanup) (contender, error) {
	ts, err := startRedis(ctx, dir, ordinary, 3, all)
	if err != nil {
		return contender{}, err
	}
	return contender{target: named(ts, redisRate)}, nil
}

func openNodes(nodes int) openContender {
	return func(ctx context.Context, _ string, all *cleanup) (contender, error) {
		e, err := embed(ctx, nodes, nil, 0, ordinary)
		if err != nil {
			return contender{}, err
		}
		all.add(e.stop)
		ts, err := e.targets(ctx, nil, "")
		if err != nil {
			return contender{}, err
		}
		t := named(ts, "jatah auto")
		t.name = embeddedName(nodes)
		t.note = "default settings"
		return contender{t, e.waited}, nil
	}
}

func named(ts []*target, name string) *target {
	return ts[slices.IndexFunc(ts, func(t *target) bool { return t.name == name })]
}

// waited counts the decisions that have waited for another node. Decision.Source cannot tell, because a node may be the
// owner itself.
func (e *embedded) waited() (sum uint64) {
	for _, node := range e.nodes {
		for _, l := range node.Inspect().Stats().Limits {
			sum += l.Waited
		}
	}
	return sum
}

// turn is what one contender did under the load.
type turn struct {
	tally
	peer, note string
	latency    report.Histogram
	cpu        time.Duration // for each request, with the cost of the load
	waited     float64       // the part of the requests
}

// playTurn starts a contender, warms it up, measures it and stops it.
func playTurn(ctx context.Context, open openContender, dir string, length time.Duration) (_ *turn, err error) {
	var all cleanup
	defer func() { err = errors.Join(err, all.run()) }()
	c, err := open(ctx, dir, &all)
	if err != nil {
		return nil, err
	}
	runtime.GC() // so that no peer pays for the garbage of another
	rng := rand.New(rand.NewPCG(1, 2))
	if _, err := c.load(ctx, rng, length/4); err != nil {
		return nil, err
	}
	return c.load(ctx, rng, length)
}

// load sends requests at a fixed rate, however long their answers take.
func (c contender) load(ctx context.Context, rng *rand.Rand, length time.Duration) (*turn, error) {
	got := &turn{peer: c.name, note: c.note, waited: 1}
	var waitedBefore uint64
	if c.waited != nil {
		waitedBefore = c.waited()
	}
	cpuBefore, err := c.cpu()
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	var calls sync.WaitGroup
	start := time.Now()
	for due := time.Duration(0); due < length && ctx.Err() == nil; due += loadStep {
		time.Sleep(due - time.Since(start))
		for range perStep {
			client := rng.IntN(c.clients)
			keys := []string{keyName(rng.IntN(embeddedUsers))}
			calls.Go(func() {
				sent := time.Now()
				a, err := c.take(ctx, client, keys)
				took := time.Since(sent)
				mu.Lock()
				defer mu.Unlock()
				got.latency.Add(took)
				got.add(a, err)
			})
		}
	}
	calls.Wait()
	cpuAfter, err := c.cpu()
	if err := errors.Join(err, ctx.Err(), got.check(c.target)); err != nil {
		return nil, err
	}
	got.cpu = (cpuAfter - cpuBefore) / time.Duration(got.calls)
	if c.waited != nil {
		got.waited = float64(c.waited()-waitedBefore) / float64(got.calls)
	}
	return got, nil
}

// emit reports the turn, without the processor time of the load.
func (t *turn) emit(ofLoad time.Duration, emit func(report.Sample)) {
	figure := func(name, unit string, value float64, note string) {
		emit(report.Sample{
			Case: name, Peer: t.peer, Unit: unit, Values: []float64{value}, Plain: unit == "%", Note: note,
		})
	}
	figure("processor time", "µs", report.Micros(t.cpu-ofLoad), t.note)
	figure("latency p50", "µs", report.Micros(t.latency.Quantile(0.5)), "")
	figure("latency p99", "µs", report.Micros(t.latency.Quantile(0.99)), "")
	figure("waited", "%", 100*t.waited, "")
	figure("by fallback", "%", 100*float64(t.byFallback())/float64(t.calls), "")
	figure("denied", "%", 100*float64(t.denied)/float64(t.calls), t.uncounted(true))
}

// mostWaited is a percentage that no noise explains. The goal is 1, and without an allowance it is above 50.
const mostWaited = 10

// checkEmbedded looks at three nodes. It leaves out processor time, which a busy machine changes too much.
func checkEmbedded(set report.Set) (bad []error) {
	ours := embeddedName(3)
	if denied, ok := set.Median("embedded", "denied", "%", ours); !ok || denied > 0 {
		bad = append(bad, fmt.Errorf("embedded: %s: %.3g %% were denied, want none", ours, denied))
	}
	if waited, ok := set.Median("embedded", "waited", "%", ours); !ok || waited > mostWaited {
		bad = append(bad, fmt.Errorf("embedded: %s: %.3g %% waited, want at most %d", ours, waited, mostWaited))
	}
	our, _ := set.Median("embedded", "latency p50", "µs", ours)
	if their, ok := set.Median("embedded", "latency p50", "µs", redisRate); ok && our > their {
		bad = append(bad, fmt.Errorf("embedded: %s: the median is %.1f µs, of %s %.1f µs", ours, our, redisRate, their))
	}
	return bad
}
