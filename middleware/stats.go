package middleware

import (
	"errors"
	"sync/atomic"
)

// RuleStats holds the counters of one rule. They continue after a reload that sets Config.Before.
type RuleStats struct {
	Rule        string
	Admitted    uint64 // includes requests admitted by a dry run or FailOpen
	Refused     uint64
	WouldRefuse uint64 // admitted in dry run only
	Undecided   uint64 // the node could not decide: refused, or admitted with Config.FailOpen
	BadRequests uint64 // refused with 400
	Soft        uint64 // admitted with a Soft warning, also in dry run
	Paused      uint64 // refused by a Pause, also in dry run
	Dropped     uint64 // refused, and the connection ended without an answer
}

type counters struct {
	admitted, refused, wouldRefuse, undecided, bad, soft, paused, dropped atomic.Uint64
}

func (c *counters) note(v *Verdict) {
	switch {
	case v.Err == nil && v.OK && !v.rule.DryRun: // the usual case needs no further test
	case errors.Is(v.Err, ErrRequest):
		c.bad.Add(1)
	case v.Undecided():
		c.undecided.Add(1)
	}
	switch {
	case v.OK:
		c.admitted.Add(1)
	case v.Err == nil && !v.Undecided():
		c.refused.Add(1)
	}
	if v.WouldRefuse {
		c.wouldRefuse.Add(1)
	}
	if v.Paused {
		c.paused.Add(1)
	}
}

// Stats returns the counters of the rules, in order.
func (e *Edge) Stats() []RuleStats {
	all := make([]RuleStats, len(e.rules))
	for i, r := range e.rules {
		c := r.counts
		all[i] = RuleStats{
			Rule: r.Name, Admitted: c.admitted.Load(), Refused: c.refused.Load(), WouldRefuse: c.wouldRefuse.Load(),
			Undecided: c.undecided.Load(), BadRequests: c.bad.Load(), Soft: c.soft.Load(), Paused: c.paused.Load(),
			Dropped: c.dropped.Load(),
		}
	}
	return all
}
