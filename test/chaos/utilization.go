package main

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// leastUse is the minimum utilization, as a fraction of r·t. It leaves a margin for noise.
	leastUse = 0.95
	// unspentRefill is how much of a period's refill may be admitted only after it: nodes may keep grants of two ticks.
	unspentRefill = 200 * time.Millisecond
)

// checkUtilization checks that saturated limits admit their rate while the cluster is healthy, and returns the verdict.
func (r *run) checkUtilization() string {
	before := len(r.broken)
	periods := r.healthyPeriods()
	var length, due time.Duration
	for _, p := range periods {
		length += p.to - p.from
		due += max(0, p.to-p.from-unspentRefill-r.longStalls(p))
	}
	if due == 0 {
		r.brokenf("faults and stalls left no time to measure the utilization")
	}
	least := leastUse * due.Seconds() / length.Seconds()
	var uses []string
	for _, t := range r.load.tracks {
		if !t.rule.checked {
			continue
		}
		admitted := 0
		for _, p := range periods {
			admitted += t.between(p.from, p.to)
		}
		use := float64(admitted) / (float64(t.rule.rate) * length.Seconds())
		if use < least {
			r.brokenf("limit %s admitted %s of its rate, less than %s", t.rule.name, percent(use), percent(least))
		}
		uses = append(uses, t.rule.name+" "+percent(use))
	}
	return fmt.Sprintf("Utilization: %s. In %v without a failure, saturated limits had to admit %s of their rate: %s.",
		keptOrBroken(len(r.broken) == before), length.Round(time.Second), percent(least), strings.Join(uses, ", "))
}

// healthyPeriods returns the parts of the run without a failed node or link. They include joins and rolling restarts,
// in which the guarantees allow no false denial either.
func (r *run) healthyPeriods() (all []span) {
	from := r.started
	endAt := func(to time.Duration) {
		if from < to {
			all = append(all, span{from, to})
		}
	}
	for _, d := range r.steps {
		if traitOf(d.event.kind).loses || d.event.kind == Preempt {
			endAt(d.event.from)
			from = d.quiet
		}
	}
	endAt(r.ended)
	return all
}

// longStalls returns how much of a period lies in stalls of at least two timeouts. In those, the load falls behind, and
// takes time out and leave their tokens stranded. Shorter stalls cost next to nothing, because the bucket keeps its
// refill.
func (r *run) longStalls(period span) (sum time.Duration) {
	long := slices.DeleteFunc(slices.Clone(r.load.stalls), func(s span) bool { return s.to-s.from < 2*forwardTimeout })
	for _, s := range merged(long, 0, 0) {
		sum += max(0, min(s.to, period.to)-max(s.from, period.from))
	}
	return sum
}
