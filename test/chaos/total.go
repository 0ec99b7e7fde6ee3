package main

import (
	"math"
	"slices"
	"time"

	"github.com/jatah-io/jatah/internal/lib/envelope"
)

// total is a key with the fallback local or share, as the table in docs/reference/guarantees.md sees it. All admissions
// of the key together must stay within the sum of the rows that apply, whoever decided them.
type total struct {
	rate, burst  float64
	divisor      int      // an isolated node has the limit divided by this
	hasAllowance bool     // nodes have allowances
	fallbacks    []answer // admitted by an acting owner or a share, which look alike from outside; oldest first
}

// divisor returns the least number by which an isolated node divides a limit. With the whole limit at each node, m
// isolated nodes admit up to m·(b + r·t).
func (o Options) divisor(wholeLimit bool) int {
	if wholeLimit {
		return 1
	}
	return o.fewest()
}

// rows returns the over-admission that the table allows a key for each fault.
//
// A fallback outside of all faults gets the bound of a stalled owner if a stall was measured then, and otherwise none.
func (r *run) rows(key total, events []event) (all []envelope.Tolerance) {
	faults := slices.DeleteFunc(slices.Clone(events), func(e event) bool { return !traitOf(e.kind).loses })
	for _, a := range key.fallbacks {
		covered := slices.ContainsFunc(faults, func(e event) bool { return e.overlaps(a.from, a.to) })
		if !covered && r.stalledAround(a.span) {
			faults = append(faults, event{from: a.from, to: a.to + envelope.FailoverWindow, kind: Pause, times: 1})
		}
	}
	for _, e := range faults {
		during := slices.DeleteFunc(slices.Clone(key.fallbacks), func(a answer) bool { return !a.meets(e.from, e.to) })
		tokens := key.failover(e, extent(during), r.o.Nodes) + r.shares(key, e, during)
		all = append(all, envelope.Tolerance{From: e.from, To: e.to, Tokens: tokens})
	}
	for _, e := range events {
		if e.kind == Preempt && key.hasAllowance { // nothing fails over, and only unreported usage is lost
			all = append(all, envelope.Tolerance{From: e.from, To: e.to, Tokens: e.unreported(int64(key.burst), r.o.Nodes)})
		}
	}
	return all
}

// failover returns one burst for each failure, r·t while two nodes may decide, and the allowances of the failed nodes.
// A key that loses both owner and backup starts full, which is one more burst.
func (key total) failover(e event, fallback span, nodes int) float64 {
	failures := 1
	if e.kind == Pause {
		failures = e.times
	}
	twoDecide := fallback.to - fallback.from
	if e.kind != Loss { // under packet loss, one outage follows another
		twoDecide = min(twoDecide, time.Duration(failures)*envelope.FailoverWindow)
	}
	tokens := float64(failures)*key.burst + key.rate*twoDecide.Seconds()
	if e.losesBackups() {
		tokens += key.burst
	}
	if key.hasAllowance {
		tokens += e.unreported(int64(key.burst), nodes)
	}
	return tokens
}

// shares returns max(cost, b/K) + r·t/K for each node that admitted requests while it was isolated; K is the divisor.
// The other nodes get nothing, because they had an acting owner.
func (r *run) shares(key total, e event, fallbacks []answer) (tokens float64) {
	outage := extent(fallbacks)
	k := float64(key.divisor)
	bursts := make(map[int]float64)
	for _, a := range fallbacks {
		noActingOwner := a.from > outage.from+envelope.FailoverWindow
		if e.isolates(a.node) || noActingOwner || r.stalledAround(a.span) {
			bursts[a.node] = max(bursts[a.node], float64(a.Cost), math.Ceil(key.burst/k))
		}
	}
	for _, burst := range bursts {
		tokens += burst + key.rate*(outage.to-outage.from).Seconds()/k
	}
	return tokens
}

// isolates reports whether the event may keep a running node from both the owner and the backup of a key.
func (e event) isolates(node int) bool {
	switch {
	case e.losesBackups(), e.kind == Pause && e.step == 0:
		return true
	case e.kind == Pause, traitOf(e.kind).network:
		return slices.Contains(e.nodes, node)
	}
	return false
}

// extent returns the time from the first request to the last answer.
func extent(answers []answer) (s span) {
	for i, a := range answers {
		if i == 0 || a.from < s.from {
			s.from = a.from
		}
		s.to = max(s.to, a.to)
	}
	return s
}
