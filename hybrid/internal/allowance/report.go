package allowance

import (
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/owner"
)

// Report returns the unconfirmed uses of a request's key, so that the owner counts them before it decides.
func (t *Table) Report(r *owner.Request, now int64) owner.Usage {
	a := t.lockAccount(r)
	if a == nil {
		return owner.Usage{}
	}
	defer t.mu.Unlock()
	if a.unconfirmed() == 0 {
		return owner.Usage{}
	}
	return a.report(now)
}

// Apply takes in the owner's decision on a request that left at the time sent.
func (t *Table) Apply(r *owner.Request, d *owner.Decision, sent int64) {
	a := t.lockAccount(r)
	if a == nil {
		return
	}
	defer t.mu.Unlock()
	var used int64
	if r.Usage.Account == a.id {
		used = r.Usage.Total
	}
	a.hear(used, a.policy.Rule.Limit()-d.Used, d.ResetAfter, sent)
	if !d.Unconfirmed { // otherwise a sync confirms the uses, together with the owner's list
		a.confirm(used)
	}
}

// Known is what this node knows of a key by its account.
type Known struct {
	At         int64 // when the owner was asked for the balance; 0: never
	Free       int64 // tokens at that time
	ResetAfter time.Duration
	Spent      int64 // tokens of this node that Free does not have; 0 once they have refilled
	SpentAt    int64
	Unsent     int64 // the part of Spent of which no owner can have heard
}

// Known returns what the account of a request's key knows. Without an account, all numbers are 0.
func (t *Table) Known(r *owner.Request, now int64) Known {
	a := t.lockAccount(r)
	if a == nil {
		return Known{}
	}
	defer t.mu.Unlock()
	at := a.heardAt.Load()
	known := Known{At: at, Free: a.free.Load(), ResetAfter: time.Duration(a.fullAt.Load() - at)}
	spent := max(0, a.total()-a.heardUsed.Load())
	spentAt := min(now, a.refilledAt.Load()-spent*int64(a.policy.Interval))
	refilledAt := spentAt + int64(a.policy.Rule.ResetAfter(0, spentAt, spent))
	if now < refilledAt {
		known.Spent, known.SpentAt = spent, spentAt
		known.Unsent = min(spent, max(0, a.total()-a.sent))
	}
	return known
}
