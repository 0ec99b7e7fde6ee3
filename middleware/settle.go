package middleware

import (
	"context"
	"net/http"
	"time"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node"
)

// settleCosts corrects the takes to the request's final cost. gone means that the client has left.
func (v *Verdict) settleCosts(o Outcome, gone bool) {
	if !v.admitted || !v.rule.needsResponse {
		return
	}
	unsure := resultUnknown(o, gone)
	if o.Status == 0 {
		o.Status = http.StatusOK
	}
	if o.Took == 0 && !v.began.IsZero() {
		o.Took = time.Since(v.began)
	}
	for _, i := range v.rule.tokens {
		u := &v.rule.Limits[i]
		t := &v.Takes[i]
		if t.Decision.Err != nil { // it was skipped
			continue
		}
		actual := v.finalCost(u, t.Cost, o, unsure)
		for _, other := range u.merged {
			actual = max(actual, v.finalCost(other, t.Cost, o, unsure))
		}
		if actual != t.Cost {
			t.commit(actual, time.Since(v.began)+v.waited)
		}
	}
}

// finalCost returns what u charges for a request that has ended. If unsure is set, the status does not matter.
func (v *Verdict) finalCost(u *RuleLimit, cost int64, o Outcome, unsure bool) int64 {
	if u.Counts != nil && !unsure && !u.Counts(o.Status) {
		cost = 0
	}
	for _, after := range u.After {
		cost = saturatingAdd(cost, max(0, after(v.request, o)))
	}
	return cost
}

// resultUnknown reports whether the status hides the real result. That is so after a panic, or if the client left and
// the status is missing, 408, 499 or 5xx. Such a request counts. Otherwise a well-timed hang-up would give a free try.
func resultUnknown(o Outcome, gone bool) bool {
	if o.Failed {
		return true
	}
	aborted := o.Status == 0 || o.Status == http.StatusRequestTimeout || o.Status >= 499
	return gone && aborted
}

// commit settles a take at the actual cost, even if the request was canceled.
func (t *Taken) commit(actual int64, ago time.Duration) {
	receipt := node.Receipt{Key: t.Key, Cost: t.Cost, Decision: hybrid.Decision(t.Decision)}
	if t.receipt != nil {
		receipt = *t.receipt
	}
	t.limiter.Settle(context.Background(), receipt, actual, ago)
}
