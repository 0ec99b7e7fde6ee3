package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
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
type plateau map[string]float64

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
	unit         float64 // the verdict divides by it
	floor        float64 // less growth than this never fails a run
}{
	{mResident, "resident MiB", 1 << 20, 0},
	{mNextGC, "live heap MiB", 2 << 20, 0}, // the next collection is at twice what was live
	{mRoutines, "goroutines", 1, flatFloor},
	{mFiles, "files", 1, flatFloor},
}

// turn returns how many nodes a soak restarts.
func (r *run) turn() int { return r.o.Nodes - 1 }

// restarts measures fresh records, and ages them. Then it repeats three steps until the time is over: use all keys,
// take samples, restart the next node. One node runs all the time, because a restart hides a slow leak.
func (r *run) restarts(ctx context.Context) error {
	end := r.started + r.o.Soak
	r.walk.hurries.Store(true)
	if inTime := r.awaitAllKeys(ctx, end); !inTime {
		return ctx.Err()
	}
	r.rest(ctx)
	if err := r.age(ctx, end); err != nil {
		return err
	}
	r.walk.hurries.Store(false)

	rng := rand.New(rand.NewPCG(r.o.Seed, 2))
	order := rng.Perm(r.turn())
	for n := 0; r.awaitAllKeys(ctx, end); n++ {
		r.rest(ctx)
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
func (r *run) rest(ctx context.Context) {
	from := r.load.now()
	pause(ctx, restTime)
	if ctx.Err() != nil {
		return
	}
	r.watch.mu.Lock()
	defer r.watch.mu.Unlock()
	p := make(plateau)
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
			slices.Sort(v)
			p[k] += (v[(len(v)-1)/2] + v[len(v)/2]) / 2
		}
	}
	r.plateaus = append(r.plateaus, p)
	r.o.Log("%7.1f s %d rounds; resident %.0f MiB, live heap %.0f MiB, goroutines %.0f, files %.0f, "+
		"hot keys %.0f, records %.0f", r.load.now().Seconds(), r.walk.passes.Load(),
		p[mResident]/(1<<20), p[mNextGC]/(2<<20), p[mRoutines], p[mFiles], p[mBusy],
		p[mRecords])
}

func mean(v []float64) float64 {
	sum := 0.0
	for _, x := range v {
		sum += x
	}
	return sum / float64(len(v))
}

// checkUsage checks for some keys that all admitted requests were charged.
func (r *run) checkUsage(ctx context.Context) {
	const checked = 2000
	var more, less, unknown int
	rng := rand.New(rand.NewPCG(r.o.Seed, 3))
	pause(ctx, 3*time.Second) // grants return to the owner
	for range checked {
		i := rng.IntN(r.o.Keys)
		st, err := r.c.nodes[rng.IntN(r.o.Nodes)].client.Limiter(keptLimit).Peek(ctx, walkKey(i))
		// 20 a day come back: one token or two within the run.
		back := int64(r.ended.Hours()*20/24) + 1
		want := int64(keptBurst) - int64(r.walk.took[i])
		switch {
		case err != nil:
			unknown++
		case st.Remaining > want+back:
			more++
		case st.Remaining < want:
			less++
		}
	}
	if more+less+unknown > mostWrong*checked {
		r.brokenf("of %d keys, %d have too many tokens, %d too few, and %d cannot be read", checked, more, less, unknown)
	}
}

// checkFlat compares the mean of the first turn of restarts after the warm-up with that of the last.
func (r *run) checkFlat() {
	warm := r.plateaus[min(warmUp, len(r.plateaus)):]
	n := r.turn()
	if len(warm) < 2*n {
		fmt.Printf("%d plateaus after the warm-up are too few to check growth, which takes %d.\n", len(warm), 2*n)
		return
	}
	for _, m := range resources {
		var values []float64
		for _, p := range warm {
			values = append(values, p[m.metric])
		}
		before, after := mean(values[:n]), mean(values[len(values)-n:])
		growth := after/before - 1
		fmt.Printf("%s: %.1f at first, %.1f in the end: %+.1f %%; least %.1f, most %.1f\n",
			m.name, before/m.unit, after/m.unit, 100*growth,
			slices.Min(values)/m.unit, slices.Max(values)/m.unit)
		if growth > flat && after-before > m.floor {
			r.brokenf("%s grew by %.1f %%", m.name, 100*growth)
		}
	}
}
