package allowance

import (
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/lib/clock"
)

// Delta returns the delta of a request's key, so that the owner can charge it before deciding.
func (t *Table) Delta(r *owner.Request, now clock.Instant) owner.Delta {
	a := t.lockAccount(r)
	if a == nil {
		return owner.Delta{}
	}
	defer t.mu.Unlock()
	if a.unconfirmed() == 0 {
		return owner.Delta{}
	}
	delta := a.delta(now)
	delta.Convert(a.policy, r.Policy, now)
	return delta
}

// RecordReply records the owner's decision on a request that was forwarded at the time sent.
func (t *Table) RecordReply(r *owner.Request, reply *owner.Reply, sent clock.Instant) {
	a := t.lockAccount(r)
	if a == nil {
		return
	}
	defer t.mu.Unlock()
	var used int64
	if r.Delta.Account == a.id {
		used = r.Delta.Total
	}
	a.setBalance(used, a.policy.Meter.Limit()-reply.Used, reply.ResetAfter, sent)
	//jatah:mutant answer-does-not-confirm-low-balance-key
	// The answer confirms the delta, which replenishes the allowance. The exception is a key with a low balance, which
	// must get no new allowance. The owner leaves that confirmation to a sync, whose reply also carries the low-balance
	// set and so closes the account first.
	if !reply.Unconfirmed {
		a.confirm(used)
	}
}

// Known is what an account knows about its key.
type Known struct {
	At         clock.Instant // when the balance was requested from the owner; 0: never
	Free       int64         // tokens at that time
	ResetAfter time.Duration // from At until the key is full
	Spent      int64         // local usage that Free does not include; 0 once it has refilled
	SpentAt    clock.Instant // the time as of which Spent counts
	Unsent     int64         // the part of Spent that no owner can have received
}

// Known returns what the account of a request's key knows, or the zero value if there is no account.
func (t *Table) Known(r *owner.Request, now clock.Instant) Known {
	a := t.lockAccount(r)
	if a == nil {
		return Known{}
	}
	defer t.mu.Unlock()
	at := a.balanceAt.Load()
	known := Known{At: at, Free: a.free.Load(), ResetAfter: a.fullAt.Load().Sub(at)}
	spent := max(0, a.total()-a.balanceUsed.Load())
	spentAt := min(now, a.refilledAt.Load().Add(-time.Duration(spent)*a.policy.Interval))
	refilledAt := spentAt.Add(a.policy.Meter.ResetAfter(0, spentAt, spent))
	if now < refilledAt {
		known.Spent, known.SpentAt = spent, spentAt
		known.Unsent = min(spent, max(0, a.total()-a.sent))
	}
	return known
}
