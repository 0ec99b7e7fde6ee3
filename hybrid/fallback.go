package hybrid

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/failover"
	"github.com/jatah-io/jatah/hybrid/internal/grant"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/spec"
)

// pairTimeout is how long one of two members goes without a lease before it enforces the whole limit. It cannot tell a
// crash from a network partition, and hosts fail more often than links.
const pairTimeout = int64(3 * time.Second)

var errRefundUnknown = fmt.Errorf("%w; the refund will probably count, so do not repeat it", ErrUnreachable)

// fallBack decides a request without its owner. If an acting owner has answered, r.acting and r.answer say so.
func (r *request) fallBack(now int64) {
	e := r.limit.e
	if r.inBackground() {
		return
	}
	if r.takeGranted(now) { // an answer has brought a grant meanwhile
		return
	}
	if e.closed() || r.limit.gone.Load() {
		r.fail(ErrClosed)
		return
	}
	mustCountOnce := r.Idempotency != nil || r.Op.Has(owner.Admits) && countsOnce(&r.Request)
	if mustCountOnce { // no other node would know of a decision by the fallback
		r.fail(ErrUnavailable)
		r.result.Source = SourceDeny
		return
	}
	known := r.known(r.unanswered(), now)
	r.describeKnown(known, now)
	switch {
	case r.Op.Has(owner.Admits), r.isTake() && r.def.spec.Fallback != spec.FallbackShare:
		// A take of cost 0 admits work that is charged afterwards. The key may have run into debt through other nodes
		// since this one was isolated, so only fallback share may answer it from the last known balance, below.
		r.takeWithoutOwner(known, now)
	case r.Op == owner.Check:
		r.result.RetryAfter = max(known.Wait(r.N, now), e.failover.Wait(&r.Request, now))
		if r.acting != nil {
			r.result.RetryAfter = max(r.result.RetryAfter, r.answer.RetryAfter)
		}
		r.result.OK = r.result.RetryAfter == 0
	case r.Op.Has(owner.Deferrable):
		r.deferToOwner(now)
	default:
		r.failUnreachable(known, now)
	}
}

// deferToOwner accepts a charge, a refund or a release, and keeps it as a debt for the owner.
// A refund that the owner may have carried out can still get lost (see resendRefund), so its caller gets an error.
func (r *request) deferToOwner(now int64) {
	e := r.limit.e
	r.result.OK = true
	r.result.Source = SourceShare
	if r.acting == nil { // else All.refund has told it
		r.notifyActing(r.findActingOwner(now), now)
	}
	outcomeUnknown := r.route == abandoned || r.answer.Status == owner.Unknown
	if r.Op == owner.Refund && outcomeUnknown {
		r.result.OK = false
		r.result.Err = errRefundUnknown
		return
	}
	if r.route == abandoned { // the owner may still answer, and correctLate sees to the rest then
		return
	}
	if kept := e.withEviction(func() bool { return e.failover.Owe(r.Request, now) }); !kept {
		r.answer.Status = owner.Full
	}
}

// failUnreachable ends a request that only the owner can apply. For a peek, the answer holds the last known balance.
func (r *request) failUnreachable(known failover.Balance, now int64) {
	r.result.Err = ErrUnreachable
	r.result.Source = SourceShare
	burst := known.Rule.Limit()
	r.answer = owner.Decision{Status: owner.OK, Free: known.Free, Used: burst - known.Free, Next: known.Next,
		ResetAfter: known.Reset(now)}
	r.answer.Result = owner.PeekResult{Quota: r.def.Quota, Burst: burst, Balance: float64(known.Free)}
}

// takeWithoutOwner applies the limit's Fallback.
func (r *request) takeWithoutOwner(known failover.Balance, now int64) {
	e, d := r.limit.e, &r.result
	started := e.members.Started()
	if started {
		e.stats.Fallbacks.Add(1)
	}
	switch choice := r.def.spec.Fallback; {
	case choice == spec.FallbackAllow:
		d.OK = true
		d.Source = SourceAllow
		d.MaxOverAdmission = math.MaxInt64
	case choice == spec.FallbackWait || !started:
		d.Source = SourceDeny
		d.RetryAfter = e.cfg.Tick
		d.Err = ErrUnavailable
	case choice == spec.FallbackDeny:
		d.Source = SourceDeny
		d.RetryAfter = e.cfg.Tick
	default:
		r.takeFromShare(known, now)
	}
}

// takeFromShare decides from this node's share of the limit, or follows an acting owner. Allowed tokens become a debt.
func (r *request) takeFromShare(known failover.Balance, now int64) {
	e, d := r.limit.e, &r.result
	nodes := e.sharers(now)
	switch {
	case r.Op == owner.Acquire:
		r.answer = r.acquireFromShare(known.Free, nodes)
	case r.acting != nil:
		kept := e.withEviction(func() bool { return e.failover.Follow(&r.Request, &r.answer, known, nodes, now) })
		if !kept {
			r.answer = owner.Decision{Status: owner.Full}
		}
	default:
		e.withEviction(func() bool {
			r.answer = e.failover.Take(&r.Request, known, nodes, now)
			return r.answer.Status != owner.Full
		})
	}
	d.OK = r.answer.Status == owner.OK
	d.Source = SourceShare
	d.MaxOverAdmission += r.def.spec.Capacity
	d.Remaining = max(0, r.answer.Free)
	d.ResetAfter = r.answer.ResetAfter
	d.Delay = r.answer.Delay
	d.RetryAfter = r.answer.RetryAfter
	r.at = now
}

// sharers returns among how many nodes the fallback divides a limit.
func (e *Engine) sharers(now int64) int {
	nodes := len(e.members.Routes().Names)
	if nodes == 2 && e.members.WithoutLease(now) >= pairTimeout {
		return 1
	}
	return nodes
}

// unanswered returns the tokens of the key that its owner may have counted without this node's knowledge.
func (r *request) unanswered() owner.Unanswered {
	u := r.limit.e.forwarder.Unanswered(&r.Request, cmp.Or(r.awaited, r.to))
	// The answer may arrive on another goroutine just after the timeout, so the forwarder may no longer list it.
	mayGetAnswer := r.awaited != nil || r.route == abandoned
	timedOut := r.Op == owner.Take && r.began != 0 && mayGetAnswer
	if timedOut && u.Tokens < r.N {
		return owner.Unanswered{Tokens: r.N, Since: r.began}
	}
	return u
}

// known returns the key's last known balance, less the escrow that this node has spent since. It uses the newest of
// three sources: the failover table, a local record of the key, and the allowance's account. Unanswered tokens are left
// out, so that no request is counted against itself.
func (r *request) known(unanswered owner.Unanswered, now int64) failover.Balance {
	e := r.limit.e
	observed := e.failover.Balance(&r.Request, now)
	b := observed
	account := e.allowances.Known(&r.Request, now)
	spent := account.Spent
	if d, at := e.owner.Look(now, r.Request); at > b.At {
		d.Used -= r.heldHere()
		b.At = at
		b.Free = b.Rule.Limit() - max(0, d.Used)
		b.Next = d.Next
		b.ResetAfter = d.ResetAfter
		if at >= account.SpentAt { // the record may have the deltas of a sync whose reply is lost
			spent = account.Unsent
		}
	}
	mayHaveCounted := unanswered.In(b.At)
	stillRefills := now < account.At+int64(account.ResetAfter)
	if account.At > b.At && stillRefills {
		b.At = account.At
		b.Free = account.Free
		b.Next = 0
		b.ResetAfter = account.ResetAfter
		spent = account.Spent
		mayHaveCounted = unanswered.In(b.At + e.replyTimeout()) // a sync is answered later than it is sent
	}
	if mayHaveCounted > 0 {
		most := b.Rule.Limit()
		if observed.At != 0 && observed.At < unanswered.Since { // the key had no more than this before
			most = observed.Remaining(b.At)
		}
		b.Free = max(b.Free, min(b.Free+mayHaveCounted, most))
	}
	if spent > 0 {
		b.At = cmp.Or(b.At, account.SpentAt)
		b.Free -= spent
	}
	if r.entry != nil && b.At != 0 {
		b.Free -= r.entry.Unreported()
	}
	return b
}

// describeKnown resets the result to the numbers of a known balance.
func (r *request) describeKnown(b failover.Balance, now int64) {
	r.result = Decision{}
	r.def.describe(&r.result, grant.Balance{Remaining: b.Remaining(now), ResetAfter: b.Reset(now), AsOf: b.At})
}
