package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/frontend/bodies"
	"github.com/jatah-io/jatah/internal/testkit/launch"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
)

// done records a step that is over.
type done struct {
	Step
	event    event
	quiet    time.Duration // when the quiet period began that followed
	recovery time.Duration
}

// run is one run.
type run struct {
	o       Options
	c       *cluster
	load    *load
	watch   *watch
	rules   []rule
	leftOut []string // what is not done, and why
	steps   []done
	broken  []string
	started time.Duration // when the load had been on for a while
	ended   time.Duration
	mu      sync.Mutex
	tally   tally

	counters []*counter
	// After a stop of all nodes, the counters pause, because a key is full until the node that saved it is back.
	blackout atomic.Bool

	// Only a soak uses these fields.
	walk     *walk
	readings [][]reading // by node
}

// brokenf records a broken promise with its moment.
func (r *run) brokenf(format string, a ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	line := fmt.Sprintf("%.1f s: ", r.load.now().Seconds()) + fmt.Sprintf(format, a...)
	r.broken = append(r.broken, line)
	r.o.Log("BROKEN %s", line)
}

// Run makes one run and prints its verdict. If it fails, it keeps the directory with the logs and the timeline.
func Run(ctx context.Context, o Options) error {
	if err := os.MkdirAll(o.Out, 0o755); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(o.Out, "jatah-chaos-")
	if err != nil {
		return err
	}
	r := &run{o: o}
	if err := r.prepare(ctx, dir); err != nil {
		return errors.Join(err, os.RemoveAll(dir))
	}
	if err = r.c.start(ctx); err == nil {
		err = r.play(ctx)
		r.finalCheck()
	}
	err = errors.Join(err, r.saveEvidence(dir), r.c.close())
	if len(r.broken) > 0 {
		err = errors.Join(err, fmt.Errorf("chaos: %d checks failed with seed %d", len(r.broken), o.Seed))
	}
	if err == nil {
		fmt.Println("Every promise was kept.")
	}
	if err != nil || o.KeepLogs {
		fmt.Println("The logs and timeline.txt are in", dir)
		return err
	}
	return os.RemoveAll(dir)
}

// prepare makes the cluster, the load and the watch; nothing runs yet.
func (r *run) prepare(ctx context.Context, dir string) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	program := r.o.Program
	if program == "" {
		r.o.Log("building the node")
		race := fmt.Sprint("-race=", r.o.Race)
		command := "./cmd/jatah"
		if r.o.Peers {
			command = "./server/test/peer"
		}
		if program, err = launch.Build(ctx, "../../..", command, dir, race); err != nil {
			return err
		}
	}
	r.rules = ruleSet(r.o.Rate)
	lines := []string{
		fmt.Sprintf("{name: %s, algorithm: concurrency, max: %d, ttl: %v, fallback: wait}",
			permits, maxPermits, permitTTL),
		fmt.Sprintf("{name: %s, rate: 10/s, burst: 5}", floodLimit),
	}
	for _, l := range r.rules {
		lines = append(lines, l.definition())
	}
	for _, l := range slices.Concat(dailyLimits()[1:], steadyLimits(), rushLimits(), []client.Limit{counterLimit()}) {
		line, _ := json.Marshal(l) // strings cannot fail, and JSON is YAML
		lines = append(lines, string(line))
	}
	// A soak has too many keys for a small disk.
	c, err := newCluster(dir, program, r.o.Nodes, r.o.stateful(), lines, r.o.Soak == 0)
	if err != nil {
		return err
	}
	r.c, c.peers = c, r.o.Peers
	for _, n := range c.nodes {
		n.hasCPULimit = r.o.CPULimit
		n.isDiskless = c.hasStandbys() // each peer with a state directory owns keys
	}
	loaded := c.nodes
	if r.o.Soak > 0 {
		c.adopts = true
		loaded = c.nodes[c.stateful:]
	}
	r.load = newLoad(loaded, r.rules)
	r.watch = newWatch(r.load, c.nodes, c.web)
	return nil
}

// possible returns the kinds of faults that work on this machine. It records why the others do not.
func (r *run) possible() (all []Kind) {
	wanted := r.o.Faults
	if wanted == nil {
		wanted = Kinds()
	}
	canStepClock := canStep && r.c.lab != nil
	for _, k := range wanted {
		t := traitOf(k)
		switch {
		case k == Preempt && r.o.Instances == 0:
			r.leftOut = append(r.leftOut, fmt.Sprintf("%s: needs instances", k))
		case k == Throttle && !r.o.CPULimit:
			r.leftOut = append(r.leftOut, fmt.Sprintf("%s: needs -cpu-limit", k))
		case t.network && r.c.lab == nil:
			r.leftOut = append(r.leftOut, fmt.Sprintf("%s: needs root and network namespaces", k))
		case (k == Blackout || k == Disk) && r.c.hasStandbys():
			r.leftOut = append(r.leftOut, fmt.Sprintf("%s: needs state directories, with which no peer stands by", k))
		case k == Disk && !r.c.disks:
			r.leftOut = append(r.leftOut, fmt.Sprintf("%s: needs root and the right to mount", k))
		case k == Clock && !canStepClock:
			r.leftOut = append(r.leftOut, fmt.Sprintf("%s: needs root, on Linux and amd64", k))
		default:
			all = append(all, k)
		}
	}
	return all
}

func (r *run) play(ctx context.Context) error {
	loading, end := context.WithCancel(ctx)
	defer end()
	var running sync.WaitGroup
	inject, sampleEvery := r.faults, time.Second
	if r.o.Soak > 0 {
		inject, sampleEvery = r.soak, 5*time.Second
		r.load.pace = soakPace
		r.walk = &walk{load: r.load, nodes: r.readyNodes, took: make([]uint16, r.o.Keys)}
		running.Go(func() { r.walk.run(loading, float64(r.o.Keys)/roundTime.Seconds()) })
	} else {
		running.Go(func() { r.count(loading) })
	}
	running.Go(func() { r.load.run(loading) })
	running.Go(func() { r.users(loading) })
	running.Go(func() { r.watch.run(loading, sampleEvery) })
	running.Go(func() { r.reportDeaths(loading) })
	for _, n := range r.c.nodes {
		running.Go(func() { r.measureStalls(loading, n) })
	}
	pause(ctx, 3*time.Second)
	r.started = r.load.now()
	failed := inject(ctx)
	r.ended = r.load.now()
	end()
	running.Wait()
	if failed == nil && r.o.Soak > 0 {
		r.checkUsage(ctx)
	}
	if err := each(r.c.nodes, (*node).stop); err != nil {
		r.brokenf("%v", err)
	}
	if errors.Is(failed, context.Canceled) {
		return failed
	}
	if failed != nil {
		r.brokenf("%v", failed)
	}
	return nil
}

// reportDeaths reports nodes that end by themselves, each process once.
func (r *run) reportDeaths(ctx context.Context) {
	told := make(map[[2]int]bool)
	for ctx.Err() == nil {
		for _, n := range r.c.nodes {
			this := [2]int{n.index, n.started()}
			if err := n.died(); err != nil && !told[this] {
				told[this] = true
				r.brokenf("%v", err)
			}
		}
		pause(ctx, 200*time.Millisecond)
	}
}

// faults does steps until the time is over. The error is why it could not go on.
func (r *run) faults(ctx context.Context) error {
	kinds := r.possible()
	if len(kinds) == 0 {
		return fmt.Errorf("%w: none of the faults can be done here: %v", ErrOptions, r.leftOut)
	}
	for _, l := range r.leftOut {
		r.o.Log("left out: %s", l)
	}
	draw := newSchedule(r.o.Seed, kinds, r.o.Nodes, r.o.Longest)
	for end := r.started + r.o.Duration; r.load.now() < end; {
		pause(ctx, r.o.Quiet)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		step := draw.next().inTopology(r.o)
		if r.load.now()+step.For > end && len(r.steps) > 0 {
			break
		}
		if err := r.step(ctx, step); err != nil {
			return err
		}
	}
	return nil
}

// step causes one fault, and lets the cluster recover.
func (r *run) step(ctx context.Context, s Step) error {
	r.watch.all(ctx) // what it counts until now is not of this step
	var before roles
	if r.o.Peers {
		var err error
		if before, err = r.c.roles(ctx); err != nil {
			return fmt.Errorf("finding the owners before step %d: %w", s.Number, err)
		}
		s = before.aim(s)
	}
	d := done{Step: s, event: event{from: r.load.now(), kind: s.Kind, step: s.Number, times: 1, nodes: s.Nodes}}
	switch s.Kind {
	case Rolling, Blackout:
		d.event.times = r.o.Nodes
	case Stutter:
		d.event.kind = Pause
		d.event.times = stutters
	case Clock:
		if s.Offset > 0 { // the node cannot tell a step forward from a suspension
			d.event.kind, d.event.forward = Pause, true
		}
	case Join, Gone:
		d.event.times = 2
		d.event.nodes = []int{r.c.guest().index}
	case Halves:
		v, err := testhttp.Get[bodies.Cluster](ctx, r.c.nodes[0].client, "/v1/cluster")
		if err != nil {
			return fmt.Errorf("finding the voters before step %d: %w", s.Number, err)
		}
		d.event.nodes = withoutQuorum(r.c.nodes[:r.o.Nodes], s.Nodes, v.Members)
	}
	isStateful := func(i int) bool { return !r.c.nodes[i].isInstance }
	d.event.isInstance = len(d.event.nodes) > 0 && !slices.ContainsFunc(d.event.nodes, isStateful)
	if r.o.Peers && traitOf(s.Kind).victims > 0 && s.Kind != Halves { // either half may lose the quorum
		d.event.isInstance = before.onlyStandbys(s.Nodes)
	}
	if d.event.isInstance && slices.Contains([]Kind{Kill, Replace, Gone}, s.Kind) {
		d.event.kind = Preempt
	}
	r.o.Log("%7.1f s  %v", d.event.from.Seconds(), s)
	b := &injector{c: r.c, load: r.load, watch: r.watch, note: r.o.Log}
	r.blackout.Store(s.Kind == Blackout)
	var flashes sync.WaitGroup
	flash := func(when string) {
		flashes.Go(func() {
			r.load.flash(ctx, fmt.Sprintf("flash-%d-%s", s.Number, when),
				min(2*time.Second, r.o.Quiet/2), r.flashRules())
		})
	}
	flash("begin")
	if err := b.do(ctx, s); err != nil && ctx.Err() == nil {
		r.brokenf("step %d, %s: %v", s.Number, s.Kind, err)
	}
	over := r.load.now()
	d.event.injected = b.injected
	if s.Kind == Isolate {
		d.event.isolated = span{b.injected.to, min(over, b.injected.to+s.For)}
	}
	d.event.over = over
	flash("end")
	err := r.c.await(ctx, recoverTime, func() error {
		if err := r.c.healthy(ctx); err != nil {
			return err
		}
		if since := r.load.now() - time.Duration(r.load.lastFallback.Load()); since < 300*time.Millisecond {
			return fmt.Errorf("a decision was made without the owner %v ago", since)
		}
		return nil
	})
	now := r.load.now()
	d.recovery = now - over
	r.blackout.Store(false)
	flashes.Wait()
	// A request that was sent earlier may still get its answer.
	d.event.to = now + time.Second
	d.quiet = r.load.now() + time.Second
	r.steps = append(r.steps, d)
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("the cluster did not recover from step %d, %s: %w", s.Number, s.Kind, err)
	}
	r.o.Log("           recovered after %v", d.recovery.Round(10*time.Millisecond))
	return ctx.Err()
}

// flashRules are the limits for which new keys are requested at the start and end of each fault.
func (r *run) flashRules() []rule {
	names := []string{"auto-wait", "auto-share", "auto-local", "strict-wait"}
	return slices.DeleteFunc(slices.Clone(r.rules), func(l rule) bool { return !slices.Contains(names, l.name) })
}
