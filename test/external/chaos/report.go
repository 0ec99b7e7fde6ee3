package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// finalCheck runs the checks that need the whole run, and prints the verdict.
func (r *run) finalCheck() {
	fmt.Printf("Seed %d: %d nodes (%d instances), %d faults and %d decisions in %v.\n", r.o.Seed, r.o.Nodes,
		r.o.Instances, len(r.steps), r.load.decisions.Load(), (r.ended - r.started).Round(time.Second))
	for _, line := range r.leftOut {
		fmt.Println("Left out:", line)
	}
	r.checkPermits()
	r.checkErrors()
	r.checkLogs()
	if r.o.Soak > 0 {
		r.checkFlat()
	} else { // a soak has no counters
		fmt.Println(r.checkCounters())
		fmt.Println(r.utilization())
	}
	fmt.Println(r.checkKeys())
	for _, line := range r.broken {
		fmt.Println("BROKEN", line)
	}
}

// timeline has a line for each fault, stall and unexpected error, in the order of time.
func (r *run) timeline() []byte {
	type entry struct {
		at   time.Duration
		text string
	}
	var all []entry
	add := func(at time.Duration, format string, a ...any) {
		all = append(all, entry{at, fmt.Sprintf(format, a...)})
	}
	add(0, "the run begins at %s", r.load.begin.Format(time.RFC3339Nano))
	for _, d := range r.steps {
		add(max(d.event.from, d.event.injected.from), "step %v", d.Step)
		add(d.event.over, "step %d is over", d.Number)
		add(d.event.over+d.recovery, "the wait for recovery from step %d ends", d.Number)
	}
	for _, p := range r.watch.paused {
		add(p.from, "%s notices a pause before %.3f s", nodeName(p.nodes[0]), p.to.Seconds())
	}
	for _, s := range merged(r.load.stalls, 0, 0) {
		add(s.from, "stall of %v", (s.to - s.from).Round(time.Millisecond))
	}
	for _, f := range r.load.wrong {
		add(f.at, "error at %s: %s", nodeName(f.node), f.text)
	}
	slices.SortStableFunc(all, func(a, b entry) int { return cmp.Compare(a.at, b.at) })
	var text []byte
	for _, e := range all {
		text = fmt.Appendf(text, "%9.3f s  %s\n", e.at.Seconds(), e.text)
	}
	return text
}

// saveEvidence writes the timeline beside the logs. It also copies unusable state files from the nodes' disks, which
// disappear with the cluster.
func (r *run) saveEvidence(dir string) error {
	errs := []error{os.WriteFile(filepath.Join(dir, "timeline.txt"), r.timeline(), 0o644)}
	for _, n := range r.c.nodes {
		bad, _ := filepath.Glob(filepath.Join(n.state(), "*.bad-*"))
		for _, name := range bad {
			content, err := os.ReadFile(name)
			errs = append(errs, err, os.WriteFile(filepath.Join(n.dir, filepath.Base(name)), content, 0o644))
		}
	}
	return errors.Join(errs...)
}

func percent(part float64) string {
	if math.IsNaN(part) || math.IsInf(part, 0) {
		return "–"
	}
	return fmt.Sprintf("%.1f %%", 100*part)
}

func counts(of map[string]int) string {
	var parts []string
	for _, k := range slices.Sorted(maps.Keys(of)) {
		parts = append(parts, fmt.Sprintf("%s %d", k, of[k]))
	}
	return strings.Join(parts, ", ")
}
