package middleware

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/node"
	"github.com/jatah-io/jatah/internal/web/denials"
)

// Decide finds the request's rule and takes its cost. It may wait like [jatah.Limiter.Take], once for all tokens and
// once for each permit. If a limit has a queue, Decide also waits for the request's turn. If the verdict is OK, call
// its Settle when the request is over. [RuleSet.Middleware] does all of this.
func (rs *RuleSet) Decide(ctx context.Context, q *Request) *Verdict {
	v := new(Verdict)
	rs.decide(ctx, v, q)
	return v
}

// decide is Decide with a verdict that the caller has allocated.
func (rs *RuleSet) decide(ctx context.Context, v *Verdict, q *Request) {
	*v = Verdict{OK: true, set: rs, request: q}
	v.Violated = v.names[:0]
	v.match(rs.rules)
	if v.rule == nil {
		return
	}
	var began time.Time
	if rs.cfg.Decided != nil {
		began = time.Now()
	}
	v.decide(ctx)
	if v.rule.needsResponse {
		v.began = time.Now()
	}
	v.rule.counts.note(v)
	if rs.denials != nil && !v.OK {
		v.log(rs.denials)
	}
	if v.OK {
		v.checkSoftLimit()
	}
	if rs.cfg.Decided != nil {
		rs.cfg.Decided(ctx, began, v)
	}
}

// decide applies the rule that has matched.
func (v *Verdict) decide(ctx context.Context) {
	if v.admit(ctx) {
		return
	}
	if v.Blocked { // the denial is certain, so FailOpen must not admit it for the error of another limit
		v.Err = nil
	}
	v.releasePermits(ctx)
	v.countDenial()
	if v.rule.DryRun {
		v.WouldDeny = v.Err == nil && !v.Unavailable()
		return
	}
	v.OK = v.failsOpen()
}

// admit goes through the steps of a decision, and stops at the first that fails.
// It takes permits first. A permit can always be returned, but tokens of an ended window cannot.
func (v *Verdict) admit(ctx context.Context) bool {
	if v.Err != nil {
		return false
	}
	if v.denyIfBanned() {
		return false
	}
	if !v.price() {
		return false
	}
	for _, i := range v.rule.permits {
		if !v.acquire(ctx, i) {
			return false
		}
	}
	if !v.take(ctx) {
		return false
	}
	return v.awaitTurn(ctx)
}

// failsOpen reports whether Config.FailOpen admits the request in spite of its error.
func (v *Verdict) failsOpen() bool {
	if v.Err == nil || !v.set.cfg.FailOpen {
		return false
	}
	return !errors.Is(v.Err, ErrRequest) && !errors.Is(v.Err, jatah.ErrUnavailable)
}

// price looks up the limits and computes the request's costs.
func (v *Verdict) price() bool {
	for i := range v.Takes {
		u := &v.rule.Limits[i]
		t := &v.Takes[i]
		l, ok := v.set.lookup(u)
		if !ok {
			v.Err = fmt.Errorf("%w: %q", jatah.ErrUnknownLimit, u.Limit)
			return false
		}
		t.limiter = l
		t.Cost = 1
		if u.Plan.read != nil {
			t.selectPlan(u.Plan.read(v.request))
		}
		if u.Quota != nil {
			l, v.Err = t.limiter.With(spec.Plan(u.Quota(v.request)))
			if v.Err != nil {
				return false
			}
			t.limiter = l
		}
		if slices.Contains(v.rule.permits, i) {
			continue
		}
		t.Cost, v.Err = v.request.price(u.Cost, t.limiter)
		if v.Err != nil {
			return false
		}
	}
	return true
}

// log records a denial.
func (v *Verdict) log(to *denials.Log) {
	for i := range v.Takes {
		if t := &v.Takes[i]; t.denied {
			to.Note(t.Name, t.Key, v.RetryAfter)
		}
	}
}

// selectPlan selects a plan, if the limit has it.
func (t *Taken) selectPlan(plan string) {
	if plan == "" {
		return
	}
	if l, err := t.limiter.Plan(plan); err == nil {
		t.limiter = l
		t.Plan = plan
	}
}

// price returns the result of cost. Without one, it returns the cost that the limit lists for the path.
func (q *Request) price(cost Cost, l *node.Limiter) (int64, error) {
	if cost.tokens == nil {
		return q.listedCost(l)
	}
	tokens, err := cost.tokens(q)
	if err == nil && tokens < 0 {
		err = fmt.Errorf("%w: a cost of %d", ErrRequest, tokens)
	}
	return tokens, err
}

// take takes the tokens of all rate limits, or none.
func (v *Verdict) take(ctx context.Context) bool {
	tokens := v.rule.tokens
	// Under a parent, only a take-all gives receipts.
	needsTakeAll := len(tokens) > 1 || len(tokens) == 1 && v.Takes[tokens[0]].hasParent()
	if !needsTakeAll || v.set.node == nil {
		return v.takeEach(ctx)
	}
	reqs := make([]node.Request, len(tokens))
	for n, i := range tokens {
		t := &v.Takes[i]
		reqs[n] = node.Request{Limiter: t.limiter, Key: t.Key, Cost: t.Cost}
	}
	res := v.set.node.TakeAll(ctx, reqs)
	for n, i := range tokens {
		v.Takes[i].Decision = jatah.Decision(res.Decisions[n])
		v.record(&v.Takes[i])
		if res.OK && v.Takes[i].hasParent() {
			v.Takes[i].receipt = new(res.Receipt(n))
		}
	}
	if v.Err == nil {
		v.Err = res.Err
	}
	return res.OK
}

// takeEach takes from one key after the other, and stops at a denial. There are several only if the function Limit,
// which has no node for a take-all, gets an ambiguous request. A denial then leaves the earlier keys charged.
func (v *Verdict) takeEach(ctx context.Context) bool {
	for _, i := range v.rule.tokens {
		t := &v.Takes[i]
		t.Decision = jatah.Decision(t.limiter.Take(ctx, t.Key, t.Cost))
		if !v.record(t) {
			return false
		}
	}
	return true
}

func (t *Taken) hasParent() bool { return t.keyLimit().Parent != "" }

// awaitTurn holds a request back until its queues let it depart. A request whose context ends first is denied.
func (v *Verdict) awaitTurn(ctx context.Context) bool {
	if v.rule.DryRun {
		return true
	}
	var slowest *Taken
	for _, i := range v.rule.tokens {
		if t := &v.Takes[i]; t.Decision.Delay > v.waited {
			slowest = t
			v.waited = t.Decision.Delay
		}
	}
	if slowest == nil {
		return true
	}
	began := time.Now()
	select {
	case <-time.After(v.waited):
		return true
	case <-ctx.Done():
	}
	for _, i := range v.rule.tokens {
		v.Takes[i].commit(context.WithoutCancel(ctx), 0, time.Since(began))
	}
	slowest.Decision.OK = false
	slowest.Decision.RetryAfter = v.waited
	return v.record(slowest)
}

// record notes a take's denial or error in the verdict. It reports whether the take was allowed.
func (v *Verdict) record(t *Taken) bool {
	switch d := &t.Decision; {
	case d.Err != nil:
		if !errors.Is(v.Err, jatah.ErrUnavailable) { // FailOpen would let a later error pass
			v.Err = d.Err
		}
		return false
	case !d.OK:
		t.denied = true
		v.Blocked = v.Blocked || d.Blocked
		v.RetryAfter = max(v.RetryAfter, d.RetryAfter)
		v.Violated = append(v.Violated, t.Name)
	}
	return t.Decision.OK
}
