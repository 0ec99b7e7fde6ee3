package main

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// The schedule of a soak.
const (
	roundTime   = 250 * time.Second // in which all keys are requested once
	deployments = 30                // spread evenly over the run
	changeEvery = 3                 // every third deployment changes limits
	killEvery   = 4                 // every fourth kills the old instances, so that they cannot say goodbye
	restartAt   = 3                 // the servers restart before this deployment, and never again
)

// The verdict compares the medians of two windows of readings: the first after the warm-up, and the last. In an hour,
// the warm-up takes 20 minutes, which is twice as long as nodes remember a member that has left.
const (
	warmUp   = deployments / 3
	compared = 5    // readings in a window
	flat     = 0.05 // the growth that is tolerated
)

// mostWrong is the part of the keys whose usage may be wrong at the end. A killed instance loses the answers to the
// batch that is under way.
const mostWrong = 0.01

// reading has the metrics of one process before a deployment, and the two values below.
type reading map[string]float64

const (
	liveHeap   = "HeapAlloc"
	keysDenied = "denied keys" // so far, by any node
)

// resources must level off in each process that a soak leaves running.
var resources = []struct {
	metric, name string
	unit         float64 // the verdict divides by it
	noise        float64 // in units; growth up to this never fails a run
}{
	{liveHeap, "live heap MiB", 1 << 20, 0.5},
	{mResident, "resident MiB", 1 << 20, 0},
	{mRoutines, "goroutines", 1, 8}, // these two vary with the connections of the load
	{mFiles, "files", 1, 8},
}

// survivors are the servers and one instance. Deployments spare them, because a restart would hide a leak.
func (r *run) survivors() []*node { return r.c.nodes[:r.c.stateful+1] }

// soak deploys at regular intervals. It measures just before each deployment, when the last one has settled.
func (r *run) soak(ctx context.Context) error {
	r.readings = make([][]reading, len(r.survivors()))
	for number := 1; number <= deployments; number++ {
		if number == restartAt {
			for _, n := range r.c.nodes[:r.c.stateful] {
				if err := r.step(ctx, Step{Number: len(r.steps) + 1, Kind: Restart, Nodes: []int{n.index}}); err != nil {
					return err
				}
			}
		}
		if err := r.deploy(ctx, number); err != nil {
			return err
		}
		samples := r.sampleUntil(ctx, r.started+r.o.Soak*time.Duration(number)/deployments)
		err := each(r.survivors(), func(n *node) error {
			measure := func() error { return r.measure(ctx, n, number, samples[n.index]) }
			if err := r.c.await(ctx, recoverTime, measure); err != nil {
				return fmt.Errorf("measuring %s: %w", n.name, err)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// deploy replaces one instance after another under a new name, and waits until the servers have adopted their limits.
// The surviving instance reloads its file instead.
func (r *run) deploy(ctx context.Context, number int) error {
	r.c.version = number / changeEvery
	kind := Restart
	if number%killEvery == 0 {
		kind = Replace
	}
	for _, n := range r.c.regular()[len(r.survivors()):] {
		s := Step{Number: len(r.steps) + 1, Kind: kind, Nodes: []int{n.index}}
		n.member = fmt.Sprintf("%s-%d", n.name, s.Number)
		if err := r.step(ctx, s); err != nil {
			return err
		}
	}
	if err := r.c.write(r.c.nodes[r.c.stateful]); err != nil {
		return err
	}
	err := r.c.await(ctx, recoverTime, func() error {
		return each(r.c.regular(), func(n *node) error { return hasRate(ctx, n, shortLimit, shortRate(r.c.version)) })
	})
	if err != nil && ctx.Err() == nil { // the run goes on, because its readings are still valid
		r.brokenf("deployment %d: %v", number, err)
	}
	return ctx.Err()
}

// sampleUntil reads the metrics of each survivor once a second, until the end or for as long as ctx lasts.
func (r *run) sampleUntil(ctx context.Context, end time.Duration) [][]reading {
	samples := make([][]reading, len(r.survivors()))
	for ctx.Err() == nil && r.load.now() < end {
		for _, n := range r.survivors() {
			if values, err := r.watch.read(ctx, n); err == nil { // a stalled node misses a sample
				samples[n.index] = append(samples[n.index], values)
			}
		}
		pause(ctx, min(time.Second, end-r.load.now()))
	}
	return samples
}

// measure adds a reading of a node, and saves its heap profile beside its log.
//
// The resident memory is the median of the samples since the last deployment. It rises and falls by a fifth while the
// garbage collector returns pages and takes them again, so a single sample could both feign a leak and hide one.
func (r *run) measure(ctx context.Context, n *node, deployment int, samples []reading) error {
	values, err := r.watch.read(ctx, n)
	if err != nil {
		return err
	}
	values[mResident] = median(append(samples, values), mResident)
	// The contents of a sync.Pool survive one collection. Any profile makes the first, and this one is small.
	if _, err := r.profile(ctx, n, "threadcreate"); err != nil {
		return err
	}
	profile, err := r.profile(ctx, n, "heap")
	if err != nil {
		return err
	}
	var live float64
	_, rest, _ := strings.Cut(string(profile), "# "+liveHeap+" = ")
	if _, err := fmt.Sscan(rest, &live); err != nil {
		return fmt.Errorf("no %s in the heap profile: %w", liveHeap, err)
	}
	values[liveHeap] = live
	values[keysDenied] = float64(r.load.denied.count())
	if err := os.WriteFile(filepath.Join(n.dir, fmt.Sprintf("heap-%02d", deployment)), profile, 0o644); err != nil {
		return err
	}
	r.readings[n.index] = append(r.readings[n.index], values)
	r.o.Log("%7.1f s  %s: live heap %.2f MiB, resident %.1f MiB, goroutines %.0f, files %.0f, hot keys %.0f, "+
		"records %.0f, denial history %.0f KiB, denied keys %.0f",
		r.load.now().Seconds(), n.name, live/(1<<20), values[mResident]/(1<<20), values[mRoutines], values[mFiles],
		values[mBusy], values[mRecords], values[mHistory]/(1<<10), values[keysDenied])
	return nil
}

// profile makes a node collect its garbage, and returns one of its profiles as text.
func (r *run) profile(ctx context.Context, n *node, name string) ([]byte, error) {
	url := "http://" + n.http + "/debug/pprof/" + name + "?gc=1&debug=1"
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	patient := http.Client{Transport: r.c.web, Timeout: recoverTime}
	resp, err := patient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return io.ReadAll(resp.Body)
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
		// A few tokens refill within the run.
		back := int64(r.ended.Hours()*float64(keptRate+r.c.version)/24) + 1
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
	fmt.Printf("Daily usage: of %d keys, %d have too many tokens, %d too few, and %d cannot be read.\n",
		checked, more, less, unknown)
	if more+less+unknown > mostWrong*checked {
		r.brokenf("the usage of %d of %d keys is wrong or unknown", more+less+unknown, checked)
	}
}

// checkFlat checks each survivor by itself, because a sum would hide a leak in the instance or in the leader.
func (r *run) checkFlat() {
	for index, readings := range r.readings {
		name := nodeName(index)
		if len(readings) < deployments {
			r.brokenf("%s has %d readings, and a verdict on growth needs %d", name, len(readings), deployments)
			continue
		}
		r.checkHistoryBound(name, readings)
		first, last := readings[warmUp:warmUp+compared], readings[deployments-compared:]
		for _, m := range resources {
			before, after := median(first, m.metric)/m.unit, median(last, m.metric)/m.unit
			fmt.Printf("%s, %s: %.2f after the warm-up, %.2f in the end\n", name, m.name, before, after)
			// Resident memory gets no such credit. A table can grow into pages that garbage had taken before.
			if m.metric == liveHeap {
				history := historyGrowth(first, last) / m.unit
				fmt.Printf("%s, %s: the denial history accounts for %.2f of the growth\n", name, m.name, history)
				after -= history
			}
			if after-before > max(flat*before, m.noise) {
				r.brokenf("%s: %s grew by %s", name, m.name, percent(after/before-1))
			}
		}
	}
}

func median(readings []reading, metric string) float64 {
	var values []float64
	for _, one := range readings {
		values = append(values, one[metric])
	}
	slices.Sort(values)
	return values[len(values)/2]
}
