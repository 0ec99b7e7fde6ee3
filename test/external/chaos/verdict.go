package main

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/testkit/checker"
)

// This file tells package checker what has happened to each key. From outside, nothing shows what a killed process had
// not reported, so a key may be full after any fault. The counters check that no usage is lost.

const (
	// reportLag is how long usage may take to reach an owner: one tick, and one more to reach the next owner.
	reportLag = 200 * time.Millisecond
	// longestDenial is for how long a node repeats an owner's denial.
	longestDenial = 5*time.Second + reportLag
)

// tally keeps the users that are done. Only add is safe for concurrent use.
type tally struct {
	mu    sync.Mutex
	users []*user
}

func (t *tally) add(u *user) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.users = append(t.users, u)
}

// subject is a key with its answers, in the order in which they came.
type subject struct {
	name    string
	most    checker.Bucket
	waits   bool // its fallback is wait
	whole   bool // an isolated node may give it the whole limit
	shifts  bool // each change of members may give it tokens: it is split, or a window that follows its owner's clock
	answers []answer
}

// historyOf returns the history of a key. A busy machine can delay any call, so the checker is told that each timeout
// is a fault, and so are the given stalls. That the timeouts end is checked after each step.
func (r *run) historyOf(k *subject, events []event, stalls []span) *checker.History {
	h := &checker.History{Epoch: clock.At(r.load.begin), Bucket: k.most}
	var life span
	var timeouts []span
	shares := map[int]*checker.Decider{} // by the index of the event
	for i, a := range k.answers {
		c := &checker.Call{Span: checker.Span{From: a.from, To: a.to}, Tokens: a.Cost, Tag: &k.answers[i],
			Settled: a.to + reportLag, Fallback: a.Source == "fallback" || a.Source == "deny"}
		switch {
		case a.OK:
			c.Outcome = checker.Allowed
		case a.Err == nil && a.Source != "deny":
			c.Outcome = checker.Denied
		}
		if c.MayStay = c.Fallback || a.Err != nil; c.MayStay {
			timeouts = append(timeouts, a.span)
		}
		c.Decider = r.shareOf(k, shares, events, a)
		life = span{min(cmp.Or(life.from, a.from), a.from), max(life.to, a.to)}
		h.Calls = append(h.Calls, c)
	}
	add := func(s span, exact bool) {
		if s.meets(life.from, life.to) {
			h.Faults = append(h.Faults, checker.Fault{Span: checker.Span{From: s.from, To: s.to}, Lost: checker.All,
				Exact: exact && k.waits && !k.shifts})
		}
	}
	for _, e := range events {
		if traitOf(e.kind).loses || e.kind == Preempt || k.shifts && !e.keepsMembers() {
			add(span{e.from, e.to}, e.kind != Blackout && !e.forward)
		}
	}
	for _, s := range merged(slices.Concat(timeouts, stalls), 0, reportLag) {
		add(s, true)
	}
	return h
}

// shareOf returns the share that has decided a request, if that is certain. That holds only at an isolated node, since
// each report that reaches an owner brings a new share. Until its lease has ended, the node may act as an owner.
func (r *run) shareOf(k *subject, shares map[int]*checker.Decider, events []event, a answer) *checker.Decider {
	i := slices.IndexFunc(events, func(e event) bool {
		alone := e.isolated.from + checker.Lease + checker.FailoverWindow
		return slices.Contains(e.nodes, a.node) && alone <= a.from && a.to <= e.isolated.to
	})
	if i < 0 || a.Source != "fallback" {
		return nil
	}
	if shares[i] == nil {
		rule := k.most.Meters[0]
		if !k.whole {
			rule = rule.Share(r.o.fewest(), 0)
		}
		shares[i] = &checker.Decider{Name: "the share of " + nodeName(a.node)}
		shares[i].Meters = []*bucket.Meter{rule}
	}
	shares[i].Excess = max(shares[i].Excess, a.Cost-shares[i].Meters[0].Limit()) // a full share admits any cost
	return shares[i]
}

// checkKeys applies the rules to all keys, and returns a line for the report.
func (r *run) checkKeys() string {
	events, stalls, before := r.events(), merged(r.load.stalls, 0, 0), len(r.broken)
	report := func(k *subject, v checker.Violation) {
		r.brokenf("%s: %v (%s)%s", k.name, v, r.around(v.Call.From, v.Call.To), trail(k.answers, v.Call.To))
	}
	checkAdmissions := func(k *subject) {
		if violations := r.historyOf(k, events, stalls).Violations(); len(violations) > 0 {
			report(k, violations[0])
		}
	}
	for _, t := range slices.Concat(r.load.tracks, r.load.flashes) {
		checkAdmissions(&t.subject)
	}
	var accuracy checker.Accuracy
	for _, u := range r.tally.users {
		u.most.Excess = u.excess(len(r.c.nodes))
		checkAdmissions(&u.subject)
		h := r.denialsOf(u, events)
		violations := h.Violations()
		if i := slices.IndexFunc(violations, func(v checker.Violation) bool { return v.FalseDenial }); i >= 0 {
			report(&u.subject, violations[i])
		}
		if u.request.Plan == "" && !u.hybrid {
			accuracy.Add(h, func(*checker.Call) bool { return true })
		}
	}
	if accuracy.Within == accuracy.Denied {
		r.brokenf("no request within the limit was served")
	}
	return fmt.Sprintf("Rules: %s. With faults, %d of %d requests within the limit were not served, and %d of %d beyond "+
		"it were admitted. %s of the time was near a stall.", keptOrBroken(len(r.broken) == before),
		accuracy.Denied, accuracy.Within, accuracy.Passed, accuracy.Beyond, percent(r.stalled()))
}

// denialsOf returns the history by which a user's denials are judged. A stall excuses none.
func (r *run) denialsOf(u *user, events []event) *checker.History {
	h := r.historyOf(&u.subject, events, nil)
	h.Meters, h.Least = nil, u.least
	denied := false
	for _, c := range h.Calls {
		if c.Tag.(*answer).raised {
			c.Margin = -quota
		}
		if denied {
			c.Age = longestDenial
		}
		denied = denied || c.Outcome == checker.Denied
	}
	for _, f := range h.Faults { // the owner counts the grants of unresponsive nodes as used
		h.Calls = append(h.Calls, &checker.Call{Span: f.Span, Kind: checker.Charge,
			Tokens: int64(len(r.c.nodes)) * int64(u.least.PerSecond()), Settled: f.To + checker.Lease})
	}
	return h
}

// trail returns the last answers until a time in words.
func trail(answers []answer, until time.Duration) (text string) {
	answers = slices.DeleteFunc(slices.Clone(answers), func(a answer) bool { return a.to > until })
	for _, a := range answers[max(0, len(answers)-12):] {
		text += fmt.Sprintf("; %.3f s at %s: cost %d, allowed %t by %s, %d left",
			a.to.Seconds(), nodeName(a.node), a.Cost, a.OK, a.Source, a.Remaining)
	}
	return text
}

func keptOrBroken(kept bool) string {
	if kept {
		return "kept"
	}
	return "BROKEN"
}
