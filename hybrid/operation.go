package hybrid

import (
	"cmp"
	"context"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/spec"
)

// do runs one operation on a key to completion, and returns the request with its result.
// op needs only its Op, Key and arguments.
func (l *Limit) do(ctx context.Context, op owner.Request) request {
	r := request{Request: op}
	if !r.init(l, op.Key, op.Op, op.N) {
		return r
	}
	r.setIdempotency(op.Idempotency)
	return *r.run(ctx)
}

// check returns the error for an operation that the limit does not support, or nil.
func (def *definition) check(op owner.Op) error {
	switch {
	case def.Permits && op.Has(owner.OnTokens):
		return ErrConcurrency
	case def.spec.Mode == spec.Split && op.Has(owner.OnReservation):
		return ErrSplit
	}
	return nil
}

// releaseLate corrects the owner's list of reservations or permits after an answer that came too late for its caller.
func (s *forwardedRequest) releaseLate(d *owner.Decision, now int64) {
	next := s.Request
	mayBeCounted := d.Status == owner.OK || d.Status == owner.Unknown
	switch {
	case s.Op == owner.Reserve && d.Status == owner.OK:
		s.cancellation(d).start(now, func(*request) {}) // if this fails too, the reservation expires
		return
	case s.Op == owner.Acquire && mayBeCounted:
		next.Op = owner.Hold // refreshDebt makes it a release, unless the fallback has issued the permit
	case s.Op == owner.Hold && (mayBeCounted || d.Status == owner.Retry): // the permit may have ended meanwhile
	case s.Op == owner.Release: // send it again in any case: its owner may have been replaced meanwhile
	default:
		return
	}
	s.limit.e.owe(next, now)
}

// ChargeNow charges like a [Correction], but the owner drops the charge if its tokens no longer count when it arrives.
func (l *Limit) ChargeNow(ctx context.Context, key string, n int64) Decision {
	r := l.do(ctx, owner.Request{Op: owner.ChargeNow, Key: key, N: n, Args: owner.ChargeNowArgs{At: l.e.Now()}})
	r.countCharge(n)
	return r.corrected()
}

// countCharge adds n tokens to the statistics of the key, if the request has charged them.
func (r *request) countCharge(n int64) {
	if r.result.OK && !r.answer.Duplicate {
		r.limit.catchUp()
		r.limit.stats.TopUsed.Note(r.Key, min(n, spec.MaxBurst))
	}
}

// countReturn takes n tokens off the statistics of the key, if the request has given them back.
func (r *request) countReturn(n int64) {
	if r.result.OK && !r.answer.Duplicate {
		r.limit.catchUp()
		r.limit.stats.TopReturned.Note(r.Key, min(n, spec.MaxBurst))
	}
}

// corrected returns the result of a refund or a charge. A limit in dry run denies neither.
func (r *request) corrected() Decision {
	d := r.result
	if !d.OK && r.def.dryRunAdmits(d.Err) {
		d.OK, d.DryRun = true, true
		d.Err = nil
	}
	return d
}

// Reset makes a key and its guarantee full again.
// The owner first recalls all escrow. The error may be ErrUnreachable.
func (l *Limit) Reset(ctx context.Context, key string) error {
	r := l.do(ctx, owner.Request{Op: owner.Reset, Key: key})
	r.invalidateDenials(ctx)
	if g, ok := l.e.Lookup(r.def.Limit + guaranteeSuffix); ok && r.result.Err == nil {
		return g.Reset(ctx, key)
	}
	return r.result.Err
}

// Peek returns the state of a key at its owner, and the quota of the key's last take. With ErrUnreachable, it returns
// the last state that this node knows.
func (l *Limit) Peek(ctx context.Context, key string) (State, Quota, error) {
	return l.PeekCost(ctx, key, 0)
}

// PeekCost is like Peek, but State.RetryAfter is the wait for a take of this cost, or of one token if it is 0.
func (l *Limit) PeekCost(ctx context.Context, key string, cost int64) (State, Quota, error) {
	r := l.do(ctx, owner.Request{Op: owner.Peek, Key: key, N: cost})
	return r.state(key), owner.As[owner.PeekResult](r.answer.Result).Quota, r.result.Err
}

// state describes the answer to a peek.
func (r *request) state(key string) State {
	d, peek := &r.answer, owner.As[owner.PeekResult](r.answer.Result)
	st := State{Limit: r.def.Limit, Key: key, Mode: r.def.spec.Mode, Plan: r.def.Quota.Plan,
		Burst: r.def.spec.Capacity, Source: r.result.Source}
	if r.to != nil {
		st.Owner = r.to.Name
	}
	if d.Status != owner.OK {
		return st
	}
	st.Plan = peek.Quota.Plan
	if !r.def.Split {
		st.Burst = peek.Burst
	}
	unused := peek.Burst - d.Used
	st.Remaining = max(0, unused)
	st.Outstanding = unused - d.Free
	st.ResetAfter = d.ResetAfter
	st.Balance = peek.Balance - float64(st.Outstanding)
	if r.N > max(1, st.Remaining) {
		st.RetryAfter = r.resolved.CapWait(cmp.Or(d.RetryAfter, bucket.Never), r.limit.e.Now())
	} else if st.Remaining == 0 {
		st.RetryAfter = r.resolved.CapWait(cmp.Or(d.Next, bucket.Never), r.limit.e.Now())
	}
	if !r.def.Permits {
		st.Reserved = peek.Reserved
		st.Spent = max(0, d.Used-peek.Reserved)
	} else if d.Used > 0 {
		st.Held = d.Used
		st.ResetAfter = bucket.Never
	}
	if r.entry != nil {
		st.Granted = r.entry.Left()
	}
	if r.result.AsOf != 0 {
		st.Age = time.Duration(r.limit.e.Now() - r.result.AsOf)
	}
	return st
}
