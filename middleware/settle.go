package middleware

import (
	"context"
	"net/http"
	"time"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node"
)

// settleCosts corrects the takes to the request's final cost. gone means that the client has left. The client still
// pays, so ctx must outlive the request.
func (v *Verdict) settleCosts(ctx context.Context, o Outcome, gone bool) {
	if !v.OK || v.WouldDeny || v.Err != nil {
		return // nothing was taken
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
		if !u.settlesLate() {
			continue
		}
		actual := t.Cost
		if u.Counts != nil && !unsure && !u.Counts(o.Status) {
			actual = 0
		}
		for _, after := range u.After {
			actual = saturatingAdd(actual, max(0, after(v.request, o)))
		}
		t.commit(ctx, actual, time.Since(v.began)+v.waited)
	}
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

// commit settles a take at the actual cost.
func (t *Taken) commit(ctx context.Context, actual int64, ago time.Duration) {
	if actual == t.Cost {
		return
	}
	receipt := node.Receipt{Key: t.Key, Cost: t.Cost, Decision: hybrid.Decision(t.Decision)}
	if t.receipt != nil {
		receipt = *t.receipt
	}
	t.limiter.Settle(ctx, receipt, actual, ago)
}
