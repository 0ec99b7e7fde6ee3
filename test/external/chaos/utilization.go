package main

import (
	"strings"
	"time"
)

// utilization returns a line with the part of their rate that saturated limits have admitted in a healthy cluster.
// It depends on the speed of the machine, so it is reported and not checked.
func (r *run) utilization() string {
	var uses []string
	for _, t := range r.load.tracks {
		var admitted, due float64
		for _, p := range r.healthyPeriods() {
			admitted += float64(t.between(p.from, p.to))
			due += float64(t.rule.rate) * (p.to - p.from).Seconds()
		}
		if t.rule.checked {
			uses = append(uses, t.rule.name+" "+percent(admitted/due))
		}
	}
	return "Utilization without a failure: " + strings.Join(uses, ", ") + "."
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
