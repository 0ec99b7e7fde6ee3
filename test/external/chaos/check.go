package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
)

// events are the steps, and the pauses that the machine made.
func (r *run) events() (all []event) {
	for _, d := range r.steps {
		all = append(all, d.event)
	}
	r.watch.mu.Lock()
	defer r.watch.mu.Unlock()
	for _, p := range r.watch.paused {
		for _, d := range r.steps {
			pausedThisNode := d.event.kind == Pause && d.Nodes[0] == p.nodes[0]
			if pausedThisNode && d.event.overlaps(p.from, p.to) {
				p.times-- // the step caused this pause, and not the machine
				break
			}
		}
		if p.times > 0 {
			all = append(all, p)
		}
	}
	return all
}

// checkErrors checks that nodes without a fault gave no errors, except while the machine stalled.
func (r *run) checkErrors() {
	broken := make(map[string]int)
	for _, f := range r.load.wrong {
		ofBusyMachine := f.kind == late || f.kind == unused
		if !ofBusyMachine && !r.pausedAround(f) {
			broken[f.kind]++
		}
	}
	if len(broken) > 0 {
		r.brokenf("nodes that no fault had touched made no decision: %s", counts(broken))
	}
}

// pausedAround reports whether the machine paused the node near the time of a failure.
func (r *run) pausedAround(f failure) bool {
	r.watch.mu.Lock()
	defer r.watch.mu.Unlock()
	return slices.ContainsFunc(r.watch.paused, func(p event) bool {
		return p.nodes[0] == f.node && p.overlaps(f.at-2*tryTimeout, f.at+tryTimeout)
	})
}

// around names the steps that an interval meets.
func (r *run) around(from, to time.Duration) string {
	var met []string
	for _, d := range r.steps {
		if d.event.overlaps(from, to) {
			met = append(met, strings.Join(strings.Fields(d.Step.String()), " "))
		}
	}
	if len(met) == 0 {
		return "no step was on"
	}
	return "while: " + strings.Join(met, "; ")
}

// checkPermits checks how many permits were held at once.
func (r *run) checkPermits() {
	events := r.events()
	// A step forward ends the permits that are held, so the owner may grant them all once more.
	for _, most := range []int{maxPermits, 2 * maxPermits} {
		n, at := mostHeld(r.load.permits, func(at time.Duration) bool {
			return slices.ContainsFunc(events, func(e event) bool {
				return (e.losesBackups() || e.forward && most == maxPermits) && e.overlaps(at, at)
			})
		})
		if n > most {
			r.brokenf("%d permits were held at once at %.3f s, and %d are promised (%s)",
				n, at.Seconds(), most, r.around(at, at))
			return
		}
	}
}

// badLine matches the log lines that fail the run.
var badLine = regexp.MustCompile(
	`^panic:|state file cannot be used|^fatal error:|WARNING: DATA RACE|level=ERROR msg="?http: panic`)

// checkLogs looks for panics, races and unusable state files in the logs of all nodes.
func (r *run) checkLogs() {
	for _, n := range r.c.nodes {
		text, err := os.ReadFile(n.log())
		if err != nil {
			continue // the guest may never have run
		}
		for line := range strings.Lines(string(text)) {
			line = strings.TrimSpace(line)
			if badLine.MatchString(line) {
				r.brokenf("the log of %s has %q", n.name, line)
			}
		}
	}
}
