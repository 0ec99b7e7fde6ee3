package middleware

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/jatah-io/jatah"
)

// maxMeasuring bounds the concurrent calls to candidates. Further requests count as missed, so a unresponsive owner costs
// neither time nor memory.
const maxMeasuring = 256

// candidate is a limit that is measured beside the live limit.
type candidate struct {
	limit                          string
	limiter                        *jatah.Limiter // see rule.limiters
	requests, denied, live, missed atomic.Uint64
}

// CandidateReport counts a candidate's decisions since [New]. See RuleLimit.Candidates.
type CandidateReport struct {
	Rule, Limit string // the rule and its live limit
	Candidate   string // the limit that is measured
	Requests    uint64 // requests that were measured
	Denied      uint64 // measured requests that the candidate would have denied
	DeniedLive  uint64 // measured requests that the live limit or its ban denied, also in dry run
	Missed      uint64 // requests not measured, because the candidate failed or was too busy
}

// Percent returns the percentages of requests denied by the candidate and by the live limit.
func (r CandidateReport) Percent() (candidate, live float64) {
	if r.Requests == 0 {
		return 0, 0
	}
	return 100 * float64(r.Denied) / float64(r.Requests), 100 * float64(r.DeniedLive) / float64(r.Requests)
}

// String compares the two percentages in one sentence.
func (r CandidateReport) String() string {
	candidate, live := r.Percent()
	var b strings.Builder
	fmt.Fprintf(&b, "rule %s: with %s %.1f %% of %d requests would have been denied; with %s it is %.1f %%",
		r.Rule, r.Candidate, candidate, r.Requests, r.Limit, live)
	if r.Missed > 0 {
		fmt.Fprintf(&b, " (%d were not measured)", r.Missed)
	}
	return b.String()
}

// Candidates returns a report for each candidate, in the order of the rules.
func (rs *RuleSet) Candidates() (all []CandidateReport) {
	for _, r := range rs.rules {
		for i, cs := range r.candidates {
			for _, c := range cs {
				all = append(all, CandidateReport{
					Rule: r.Name, Limit: r.Limits[i].Limit, Candidate: c.limit, Requests: c.requests.Load(),
					Denied:     c.denied.Load(),
					DeniedLive: c.live.Load(), Missed: c.missed.Load(),
				})
			}
		}
	}
	return all
}

// addCandidates checks the candidates of a rule's uses.
func (rs *RuleSet) addCandidates(r *rule) error {
	for i := range r.Limits {
		all, err := rs.candidatesOf(r.Name, &r.Limits[i])
		if err != nil {
			return err
		}
		if all == nil {
			continue
		}
		if r.candidates == nil {
			r.candidates = make([][]*candidate, len(r.Limits))
		}
		r.candidates[i] = all
	}
	return nil
}

func (rs *RuleSet) candidatesOf(rule string, u *RuleLimit) (all []*candidate, err error) {
	bad := func(name, format string, args ...any) error {
		return fmt.Errorf("%w: rule %q cannot measure %q beside the limit %q: %s",
			ErrConfig, rule, name, u.Limit, fmt.Sprintf(format, args...))
	}
	live, _ := rs.node.Lookup(u.Limit)
	for _, name := range u.Candidates {
		l, err := rs.node.Resolve(name)
		switch {
		case errors.Is(err, jatah.ErrUnknownLimit):
			return nil, bad(name, "it is not defined: define it on the node first")
		case err != nil:
			return nil, bad(name, "%v", err)
		case l == live:
			return nil, bad(name, "it is the limit that decides: name a different limit")
		case slices.ContainsFunc(all, func(c *candidate) bool { return c.limiter == l }):
			return nil, bad(name, "it is named twice")
		case l.Limit().Algorithm == jatah.Concurrency:
			return nil, bad(name, "it counts requests in flight: use it in the rule and set it to dry_run")
		case l.Limit().Parent != "":
			return nil, bad(name, "it has a parent, so it would use up the parent's tokens: define it without a parent")
		}
		all = append(all, &candidate{limit: name, limiter: l})
	}
	return all, nil
}

// settlesLate reports whether the final cost is known only when the request is over.
func (u *RuleLimit) settlesLate() bool { return u.Counts != nil || len(u.After) > 0 }

// measureNow asks the candidates if the request's cost is already final. Otherwise settleCosts asks them later.
func (v *Verdict) measureNow(passed bool) {
	if v.rule.candidates == nil || v.Err != nil {
		return
	}
	if v.Banned && !v.priced { // the ban came before the cost
		if !v.price() {
			v.Err = nil
			return
		}
	}
	for _, i := range v.rule.tokens {
		if !passed || !v.rule.Limits[i].settlesLate() {
			v.measure(i, v.Takes[i].Cost)
		}
	}
}

// measure asks the candidates of a use in the background.
func (v *Verdict) measure(i int, actual int64) {
	t := &v.Takes[i]
	rs := v.set
	live := t.denied || t.Decision.DryRun
	for _, c := range v.rule.candidates[i] {
		select {
		case rs.measuring <- struct{}{}:
			go func(key, plan string, cost int64) {
				defer func() { <-rs.measuring }()
				c.ask(rs.node, key, plan, cost, actual, live)
			}(t.Key, t.Plan, t.Cost)
		default:
			c.missed.Add(1)
		}
	}
}

// ask takes the request's estimate from the candidate, and then settles at the actual cost.
func (c *candidate) ask(node *jatah.Node, key, plan string, cost, actual int64, live bool) {
	l, ok := node.Lookup(c.limit)
	if !ok {
		c.missed.Add(1)
		return
	}
	if of, err := l.Plan(plan); err == nil {
		l = of
	}
	ctx := context.Background() // the request may be over
	// Under a parent, only a take-all gives receipts.
	result := node.TakeAll(ctx, []jatah.Request{{Limiter: l, Key: key, Cost: cost}})
	d := result.Decisions[0]
	if d.Err != nil {
		c.missed.Add(1)
		return
	}
	c.requests.Add(1)
	if live {
		c.live.Add(1)
	}
	if !d.OK || d.DryRun {
		c.denied.Add(1)
		return
	}
	if actual != cost {
		l.Settle(ctx, result.Receipt(0), actual, 0)
	}
}
