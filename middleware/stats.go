package middleware

import (
	"errors"
	"sync/atomic"
)

// RuleStats counts the requests that one rule has handled on this node. To keep the counts when you reload your rules,
// set [Config.Before].
type RuleStats struct {
	Rule        string
	Admitted    uint64 // allowed, including by Config.FailOpen and by a rule in dry run
	Denied      uint64
	WouldDeny   uint64 // would have been denied, if the rule were not in dry run
	Unavailable uint64 // the node could not decide: denied, or admitted with Config.FailOpen
	BadRequests uint64 // rejected with 400, also in dry run
	Soft        uint64 // admitted above the soft limit, also in dry run
	Banned      uint64 // denied by a Ban, also in dry run
}

type counters struct {
	admitted, denied, wouldDeny, unavailable, bad, soft, banned atomic.Uint64
}

func (c *counters) note(v *Verdict) {
	switch {
	case v.Err == nil && v.OK && !v.rule.DryRun: // the usual case needs no further test
	case errors.Is(v.Err, ErrRequest):
		c.bad.Add(1)
	case v.Unavailable():
		c.unavailable.Add(1)
	}
	switch {
	case v.OK:
		c.admitted.Add(1)
	case v.Err == nil && !v.Unavailable():
		c.denied.Add(1)
	}
	if v.WouldDeny {
		c.wouldDeny.Add(1)
	}
	if v.Banned {
		c.banned.Add(1)
	}
}

// Stats returns the current counts of each rule, in the order of [Config.Rules].
func (rs *RuleSet) Stats() []RuleStats {
	all := make([]RuleStats, len(rs.rules))
	for i, r := range rs.rules {
		c := r.counts
		all[i] = RuleStats{
			Rule: r.Name, Admitted: c.admitted.Load(), Denied: c.denied.Load(), WouldDeny: c.wouldDeny.Load(),
			Unavailable: c.unavailable.Load(), BadRequests: c.bad.Load(), Soft: c.soft.Load(), Banned: c.banned.Load(),
		}
	}
	return all
}
