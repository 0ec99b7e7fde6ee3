package distributed

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bench/internal/servers"
	"github.com/jatah-io/jatah/bench/report"
)

const speedDoc = `This suite measures decisions that count for several processes: the latency for one caller, and the
throughput for many. All peers get the same 1000 keys in the same order, and the limits deny nothing. If a peer has
owners of keys, the caller calls a node that owns none of them. That is the peer's worst case.

Redis and gubernator are processes on the loopback interface. One Jatah node is embedded in this program, and two are
processes. The HTTP rows call one of these two. All peers run all the time, but only one is called at a time.

Processor time is that of the peer's processes and of this program. Each latency includes two readings of the clock.
No traffic is encrypted. Failures, denials and decisions of a fallback do not count, and a note reports them.`

// Speed is the suite of latency and throughput.
func Speed() report.Suite {
	return report.Suite{
		Name: "distributed", Doc: speedDoc, Baseline: "jatah strict", Modules: modules, Run: runSpeed,
		Summary: report.Summary{
			Title: "Three nodes beside Redis: hot keys",
			Conditions: "1000 keys, a limit that denies nothing, on loopback. Jatah is embedded, " +
				"or called over HTTP.\n" +
				"Mode `auto` spends grants here. Quotas, which refill slowly, cost as much as `strict`.",
			Ours:   []string{"jatah auto", "jatah strict", "jatah HTTP auto"},
			Others: []string{"redis INCR+EXPIRE", "redis_rate"},
			Columns: []report.Column{
				{Label: "median µs, 1 caller", Case: "latency p50", Unit: "µs"},
				{Label: "p99 µs, 1 caller", Case: "latency p99", Unit: "µs"},
				{Label: "decisions/s, 64 callers", Case: "decisions callers=64", Unit: "decisions/s",
					MoreIsBetter: true},
			},
		},
	}
}

// modules lists the Go modules of the peers. The notes have the versions of the other programs.
var modules = []string{
	"github.com/go-redis/redis_rate/v10", "github.com/redis/go-redis/v9", "github.com/gubernator-io/gubernator/v2",
}

// speedPlan is how much is measured.
type speedPlan struct {
	rounds         int
	latency, burst time.Duration // of one measurement
	warm           time.Duration
	callers        []int
}

func planSpeed(o report.Options) speedPlan {
	if o.Short {
		return speedPlan{
			rounds: 1, callers: []int{64},
			latency: 150 * time.Millisecond, burst: 100 * time.Millisecond, warm: 50 * time.Millisecond,
		}
	}
	return speedPlan{
		rounds: max(o.Rounds, 1), callers: []int{1, 4, 16, 64, 256},
		latency: 2 * time.Second, burst: time.Second, warm: 200 * time.Millisecond,
	}
}

func runSpeed(ctx context.Context, o report.Options, emit func(report.Sample)) (err error) {
	var all cleanup
	defer func() { err = errors.Join(err, all.run()) }()
	ts, err := speedTargets(ctx, o, &all)
	if err != nil {
		return err
	}
	return measureSpeed(ctx, ts, planSpeed(o), o.Log, emit)
}

// measureSpeed gives each target a turn in each round.
func measureSpeed(
	ctx context.Context, ts []*target, p speedPlan, log func(string, ...any), emit func(report.Sample),
) error {
	for round := range p.rounds {
		log("round %d of %d", round+1, p.rounds)
		for _, t := range report.Alternate(ts, round) {
			if err := speedOf(ctx, t, p, emit); err != nil {
				return err
			}
		}
	}
	return nil
}

// quantiles are those of one caller's latency.
var quantiles = []struct {
	name string
	q    float64
}{{"p50", 0.5}, {"p90", 0.9}, {"p99", 0.99}, {"p99.9", 0.999}}

func speedOf(ctx context.Context, t *target, p speedPlan, emit func(report.Sample)) error {
	if _, err := together(ctx, t, 1, p.warm); err != nil {
		return err
	}
	h, s, err := timed(ctx, t, p.latency)
	if err != nil {
		return err
	}
	uncounted := s.uncounted(true)
	for i, q := range quantiles {
		one := report.Sample{
			Case: "latency " + q.name, Peer: t.name, Unit: "µs", Values: []float64{report.Micros(h.Quantile(q.q))},
		}
		if i == 0 {
			one.Note = t.note
		} else if i == 1 && uncounted != "" { // a sample has only one note
			one.Note = "one caller: " + uncounted
		}
		emit(one)
	}
	emit(report.Sample{
		Case: "latency distribution", Peer: t.name, Unit: "µs", Points: h.Tail(time.Microsecond), X: report.XTail,
		LogX: true, LogY: true,
	})

	for _, n := range p.callers {
		if _, err := together(ctx, t, n, p.warm); err != nil { // opens its connections
			return err
		}
		got, err := together(ctx, t, n, p.burst)
		if err != nil {
			return err
		}
		params := map[string]float64{"callers": float64(n)}
		one := report.Sample{
			Case: "decisions", Peer: t.name, Unit: "decisions/s", Params: params, Values: []float64{got.perSecond},
		}
		if text := got.uncounted(true); text != "" {
			one.Note = fmt.Sprintf("%d callers: %s", n, text)
		}
		emit(one)
		emit(report.Sample{
			Case: "processor time of a decision", Peer: t.name, Unit: "µs", Params: params,
			Values: []float64{report.Micros(got.cpu)},
		})
		emit(report.Sample{Case: "throughput against callers", Peer: t.name, Unit: "decisions/s",
			Points: []report.Point{{X: float64(n), Y: got.perSecond}},
			X:      "callers", LogX: true, LogY: true})
	}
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

// peers are the servers that all kinds of clients share.
func peers(ctx context.Context, o report.Options, r rule, clients int, all *cleanup) ([]*target, error) {
	o.Log("starting the peers")
	ts, err := startRedis(ctx, o.Dir, r, clients, all)
	if errors.Is(err, exec.ErrNotFound) && o.Short {
		o.Log("Redis is left out: %v", err)
	} else if err != nil {
		return nil, err
	}
	if o.Gubernator == nil {
		return ts, nil
	}
	program, err := servers.BuildHere(ctx, o.Dir, servers.GubernatorPackage)
	if err != nil {
		return nil, err
	}
	g, err := servers.Gubernator(ctx, o.Dir, program, 3)
	if err != nil {
		return nil, err
	}
	all.add(g.Stop)
	more, err := gubernatorTargets(ctx, o.Gubernator, g, r)
	return append(ts, more...), err
}

func startRedis(ctx context.Context, dir string, r rule, clients int, all *cleanup) ([]*target, error) {
	g, err := servers.Redis(ctx, dir)
	if err != nil {
		return nil, err
	}
	all.add(g.Stop)
	ts, stop, err := redisTargets(ctx, g, r, clients)
	if err != nil {
		return nil, err
	}
	all.add(func() error { stop(); return nil })
	return ts, nil
}

// speedTargets starts all peers, and adds their cleanup to all.
func speedTargets(ctx context.Context, o report.Options, all *cleanup) ([]*target, error) {
	others, err := peers(ctx, o, ample, 1, all)
	if err != nil {
		return nil, err
	}
	o.Log("starting three nodes")
	g, err := startNodes(ctx, o.Dir, 2, ample.flags(), all)
	if err != nil {
		return nil, err
	}
	e, err := embed(ctx, 1, g.Bind, 2, ample)
	if err != nil {
		return nil, err
	}
	all.add(e.stop)
	ts, err := e.targets(ctx, g.Procs, "the other two nodes are processes of their own")
	if err != nil {
		return nil, err
	}
	web, err := overHTTP(ctx, g, ample, []jatah.Mode{jatah.Strict, jatah.Auto}, []int{1, 100})
	if err != nil {
		return nil, err
	}
	return slices.Concat(ts, web, others), nil
}
