package chaos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jatah-io/jatah/bench/report"
)

const (
	roundTime = 250 * time.Second // in which all keys are requested once; in half of it while records age
	restTime  = 30 * time.Second  // for which a plateau is sampled
)

// deployments is after how many restarts of its owner a record has its full size. It has an entry for each of its last
// seven owners: see maxVersions in package owner.
const deployments = 6

// warmUp is how many plateaus are not checked: that of fresh records, and that after the deployments.
const warmUp = 2

// plateau holds medians over restTime, summed over the nodes. It is measured after every key has been used again.
type plateau struct {
	from, to time.Duration
	after    string // the step before
	values   map[string]float64
}

// The growth that a soak tolerates.
const (
	flat      = 0.05
	flatFloor = 15 // goroutines or files of all nodes: what the connections of clients make
)

// mostWrong is the part of the keys whose use may be wrong at the end. A crash loses the takes of its last 0.1 s, and
// the answers to the batch that is under way. That is under 0.1 % of a million keys for each crash.
const mostWrong = 0.01

// resources are the metrics that must stay flat in a soak.
var resources = []struct {
	metric, name string
	unit         float64 // the page divides by it
	floor        float64 // less growth than this never fails a run
}{
	{mResident, "resident MiB", 1 << 20, 0},
	{mNextGC, "live heap MiB", 2 << 20, 0}, // the next collection is at twice what was live
	{mRoutines, "goroutines", 1, flatFloor},
	{mFiles, "files", 1, flatFloor},
}

// soak loads the cluster with many keys and restarts its nodes, one after the other, until the time is over.
// One node runs from the beginning to the end, because a restart hides a slow leak.
func (r *run) soak(ctx context.Context) error {
	if err := r.c.start(ctx); err != nil {
		return err
	}
	loading, end := context.WithCancel(ctx)
	defer end()
	r.walk = &walk{load: r.load, nodes: r.c.regular(), took: make([]uint16, r.o.Keys)}
	var running sync.WaitGroup
	running.Go(func() { r.load.run(loading) })
	running.Go(func() { r.users(loading) })
	running.Go(func() { r.walk.run(loading, float64(r.o.Keys)/roundTime.Seconds()) })
	running.Go(func() { r.watch.run(loading, 5*time.Second) })
	running.Go(func() { r.reportDeaths(loading) })
	r.started = r.load.now()
	failed := r.restarts(ctx, r.started+r.o.Soak)
	r.ended = r.load.now()
	end()
	running.Wait()
	if failed == nil {
		r.lost = r.remembered(ctx)
	}
	r.endAll()
	if failed != nil && !errors.Is(failed, context.Canceled) {
		r.brokenf("%v", failed)
		return nil
	}
	return failed
}

// turn returns how many nodes a soak restarts.
func (r *run) turn() int { return r.o.Nodes - 1 }

// restarts measures fresh records, and ages them. Then it repeats three steps until the time is over: use all keys,
// take samples, restart the next node.
func (r *run) restarts(ctx context.Context, end time.Duration) error {
	r.walk.hurries.Store(true)
	if inTime := r.awaitAllKeys(ctx, end); !inTime {
		return ctx.Err()
	}
	r.rest(ctx, "the start")
	if err := r.age(ctx, end); err != nil {
		return err
	}
	r.walk.hurries.Store(false)

	rng := rand.New(rand.NewPCG(r.o.Seed, 2))
	order := rng.Perm(r.turn())
	after := fmt.Sprintf("%d deployments", deployments)
	for n := 0; r.awaitAllKeys(ctx, end); n++ {
		r.rest(ctx, after)
		if r.load.now() > end {
			break
		}
		victim := order[n%r.turn()]
		s := Step{Nodes: []int{victim}, For: time.Duration(rng.IntN(5000)) * time.Millisecond}
		// A node stops in the same way in each turn. A leave and a kill leave different memory behind.
		s.Kind = Kill
		if victim%2 == 1 {
			s.Kind = Restart
		}
		s.Number = r.nextStep()
		if err := r.step(ctx, s); err != nil {
			return err
		}
		after = strings.Join(strings.Fields(s.String()), " ")
	}
	return ctx.Err()
}

// age lets the records grow to their full size. It restarts the nodes of a turn, and uses all keys in between.
func (r *run) age(ctx context.Context, end time.Duration) error {
	for n := range deployments {
		if n > 0 && !r.awaitAllKeys(ctx, end) {
			return ctx.Err()
		}
		for node := range r.turn() {
			s := Step{Number: r.nextStep(), Kind: Restart, Nodes: []int{node}}
			if err := r.step(ctx, s); err != nil {
				return err
			}
		}
	}
	return nil
}

// nextStep ends the quiet period of the last step, and returns the number of the next one.
func (r *run) nextStep() int {
	if last := len(r.steps) - 1; last >= 0 {
		r.steps[last].until = r.load.now()
	}
	return len(r.steps) + 1
}

// awaitAllKeys waits until each key has been used once more. It returns false if the run ends first.
func (r *run) awaitAllKeys(ctx context.Context, end time.Duration) bool {
	allKeysUsed := r.walk.walked.Load() + int64(r.o.Keys)
	for r.walk.walked.Load() < allKeysUsed {
		pause(ctx, time.Second)
		if ctx.Err() != nil || r.load.now() > end {
			return false
		}
	}
	return true
}

// rest waits for restTime, and keeps the samples of that time as a plateau.
func (r *run) rest(ctx context.Context, after string) {
	from := r.load.now()
	pause(ctx, restTime)
	if ctx.Err() != nil {
		return
	}
	r.watch.mu.Lock()
	defer r.watch.mu.Unlock()
	p := plateau{from: from, to: r.load.now(), after: after, values: make(map[string]float64)}
	for _, n := range r.c.regular() {
		of := make(map[string][]float64)
		for _, s := range r.watch.samples {
			if s.node == n.index && s.at >= from {
				for k, v := range s.values {
					of[k] = append(of[k], v)
				}
			}
		}
		for k, v := range of {
			p.values[k] += report.Median(v)
		}
	}
	r.plateaus = append(r.plateaus, p)
	r.o.Log("%7.1f s %d rounds; resident %.0f MiB, live heap %.0f MiB, goroutines %.0f, files %.0f, "+
		"hot keys %.0f, records %.0f", p.to.Seconds(), r.walk.passes.Load(),
		p.values[mResident]/(1<<20), p.values[mNextGC]/(2<<20), p.values[mRoutines], p.values[mFiles], p.values[mBusy],
		p.values[mRecords])
}

func mean(v []float64) float64 {
	sum := 0.0
	for _, x := range v {
		sum += x
	}
	return sum / float64(len(v))
}

// memory describes how much use the keys remember at the end of a soak.
type memory struct {
	checked, unknown int
	less, more       int   // keys that have less, or more, tokens than what is known to have been taken leaves
	most             int64 // tokens that a key has too many
}

// remembered checks for some keys that all admitted requests were charged.
func (r *run) remembered(ctx context.Context) (m memory) {
	rng := rand.New(rand.NewPCG(r.o.Seed, 3))
	pause(ctx, 3*time.Second) // grants return to the owner
	for range 2000 {
		i := rng.IntN(r.o.Keys)
		st, err := r.c.nodes[rng.IntN(r.o.Nodes)].client.Limiter(keptLimit).Peek(ctx, walkKey(i))
		m.checked++
		if err != nil {
			m.unknown++
			continue
		}
		// 20 a day come back: one token or two within the run.
		back := int64(r.ended.Hours()*20/24) + 1
		have := st.Remaining
		want := int64(keptBurst) - int64(r.walk.took[i])
		switch {
		case have > want+back:
			m.more++
			m.most = max(m.most, have-want-back)
		case have < want:
			m.less++
		}
	}
	return m
}

func (r *run) soakBody(w *strings.Builder, dir, stem string) error {
	r.checkFlat(w)
	fmt.Fprintf(w, "\n%d keys were looked at in the end: %d had more tokens than their use leaves, by at most %d; "+
		"%d had less; %d could not be told.\n",
		r.lost.checked, r.lost.more, r.lost.most, r.lost.less, r.lost.unknown)
	if wrong := r.lost.more + r.lost.less + r.lost.unknown; float64(wrong) > mostWrong*float64(r.lost.checked) {
		r.brokenf("%d of %d keys do not show their use", wrong, r.lost.checked)
	}
	return r.body(w, dir, stem)
}

// checkFlat compares the first plateaus after warm-up with the last.
func (r *run) checkFlat(w io.Writer) {
	fmt.Fprintf(w, "\n%d nodes, %d keys that stay, %d rounds of these keys, and %d keys that came once.\n",
		r.o.Nodes, r.o.Keys, r.walk.passes.Load(), r.walk.once)
	fmt.Fprintf(w, "%d restarts and crashes. One node ran all the time.\n", len(r.steps))
	fmt.Fprintf(w, "\n## Memory\n\nA plateau is sampled when every key has been requested since the last node came "+
		"back, so that every node knows again what it is to know: medians over %v, summed over the "+
		"nodes. A turn is one restart of each other node, in the same order and manner as the turn before. "+
		"A record has an entry for each of its last seven owners, so it grows with the first restarts. "+
		"The warm-up brings it to that size. Growth is from the mean of the first turn to the mean of the last; "+
		"more than %.0f %% is a failure, "+
		"of goroutines and files only if it is also more than %d.\n\n", restTime, 100*flat, flatFloor)
	fmt.Fprint(w, "| plateau | after |")
	for _, m := range resources {
		fmt.Fprintf(w, " %s |", m.name)
	}
	fmt.Fprint(w, " hot keys | records |\n|---|---|---|---|---|---|---|---|\n")
	for i, p := range r.plateaus {
		warm := ""
		if i < warmUp {
			warm = " (warm-up)"
		}
		fmt.Fprintf(w, "| %.0f – %.0f s | %s%s |", p.from.Seconds(), p.to.Seconds(), p.after, warm)
		for _, m := range resources {
			fmt.Fprintf(w, " %.1f |", p.values[m.metric]/m.unit)
		}
		fmt.Fprintf(w, " %.0f | %.0f |\n", p.values[mBusy], p.values[mRecords])
	}
	warm := r.plateaus[min(warmUp, len(r.plateaus)):]
	fmt.Fprintln(w)
	n := r.turn()
	if len(warm) < 2*n {
		fmt.Fprintf(w, "%d plateaus after warm-up are too few to check growth; it takes two turns, %d.\n",
			len(warm), 2*n)
		return
	}
	for _, m := range resources {
		var values []float64
		for _, p := range warm {
			values = append(values, p.values[m.metric])
		}
		before, after := mean(values[:n]), mean(values[len(values)-n:])
		growth := after/before - 1
		fmt.Fprintf(w, "- %s: %.1f at first, %.1f in the end: %+.1f %%; least %.1f, most %.1f\n",
			m.name, before/m.unit, after/m.unit, 100*growth,
			slices.Min(values)/m.unit, slices.Max(values)/m.unit)
		if growth > flat && after-before > m.floor {
			r.brokenf("%s grew by %.1f %%", m.name, 100*growth)
		}
	}
}
