package hybrid

import (
	"cmp"
	"context"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/spec"
)

// Refund gives n tokens back to a key, never above the burst. An owner that is known to be unavailable is told later.
// If the owner got the refund and has not answered in time, the error is ErrUnreachable.
func (l *Limit) Refund(ctx context.Context, key string, n int64) Decision {
	return l.undo(ctx, key, n, bucket.Taken{}, nil)
}

// undo is Refund for the tokens of a known take. Nothing returns if the take is too old: see bucket.Rule.Refund.
func (l *Limit) undo(ctx context.Context, key string, n int64, taken bucket.Taken, once *Idempotency) Decision {
	var r request
	if !r.init(l, key, owner.Refund, n) {
		return r.corrected()
	}
	r.setIdempotency(once)
	if taken != (bucket.Taken{}) {
		r.At = l.e.Now() - int64(taken.Ago)
		r.Reset = taken.Reset
	}
	done := r.run(ctx)
	done.invalidateDenials(ctx)
	return done.corrected()
}

// Charge takes n tokens of a key after the fact, whether they are there or not. Otherwise it is like Refund.
func (l *Limit) Charge(ctx context.Context, key string, n int64) Decision {
	return l.charge(ctx, key, n, nil)
}

func (l *Limit) charge(ctx context.Context, key string, n int64, once *Idempotency) Decision {
	var r request
	if !r.init(l, key, owner.Charge, n) {
		return r.corrected()
	}
	r.setIdempotency(once)
	return l.runCharge(ctx, &r, key, n)
}

// ChargeNow is Charge for tokens that expire on their way. The owner drops them if they no longer count on arrival.
func (l *Limit) ChargeNow(ctx context.Context, key string, n int64) Decision {
	var r request
	if !r.init(l, key, owner.Charge, n) {
		return r.corrected()
	}
	r.SetExpiry(l.e.Now())
	return l.runCharge(ctx, &r, key, n)
}

func (l *Limit) runCharge(ctx context.Context, r *request, key string, n int64) Decision {
	done := r.run(ctx)
	if done.result.OK && !done.answer.Duplicate {
		l.catchUp()
		l.stats.TopUsed.Note(key, min(n, spec.MaxBurst))
	}
	return done.corrected()
}

// corrected returns the result of a refund or a charge. A limit in dry run refuses neither.
func (r *request) corrected() Decision {
	d := r.result
	if !d.OK && r.def.dryRunAdmits(d.Err) {
		d.OK, d.DryRun = true, true
		d.Err = nil
	}
	return d
}

// Reset makes a key full again. The owner recalls all credit first. The error may be ErrUnreachable.
func (l *Limit) Reset(ctx context.Context, key string) error {
	var r request
	if !r.init(l, key, owner.Reset, 0) {
		return r.result.Err
	}
	done := r.run(ctx)
	done.invalidateDenials(ctx)
	return done.result.Err
}

// Peek looks at a key at its owner. With ErrUnreachable, the State says what this node knew last.
func (l *Limit) Peek(ctx context.Context, key string) (State, error) {
	state, _, err := l.PeekQuota(ctx, key)
	return state, err
}

// PeekQuota is like Peek, and also returns the quota of the key's last take.
func (l *Limit) PeekQuota(ctx context.Context, key string) (State, Quota, error) {
	r := new(request)
	if r.init(l, key, owner.Peek, 0) {
		r = r.run(ctx)
	}
	return r.state(key), r.answer.Quota, r.result.Err
}

// state describes the answer to a peek.
func (r *request) state(key string) State {
	d := &r.answer
	st := State{Limit: r.def.Limit, Key: key, Mode: r.def.spec.Mode, Plan: r.def.Quota.Plan,
		Burst: r.def.spec.Capacity, Source: r.result.Source}
	if r.to != nil {
		st.Owner = r.to.Name
	}
	if d.Status != owner.OK {
		return st
	}
	st.Plan = d.Quota.Plan
	if !r.def.Split {
		st.Burst = d.Burst
	}
	unused := d.Burst - d.Used
	st.Remaining = max(0, unused)
	st.Outstanding = unused - d.Free
	st.ResetAfter = d.ResetAfter
	st.Balance = d.Balance - float64(st.Outstanding)
	if st.Remaining == 0 {
		st.RetryAfter = r.ruling.capWait(cmp.Or(d.Next, bucket.Never), r.limit.e.Now())
	}
	if !r.def.Permits {
		st.Reserved = d.Reserved
		st.Spent = max(0, d.Used-d.Reserved)
	}
	if r.def.Permits && d.Used > 0 {
		st.Held = d.Used
		st.ResetAfter = bucket.Never
	}
	if r.entry != nil {
		st.Credit = r.entry.Left()
	}
	if r.result.AsOf != 0 {
		st.Age = time.Duration(r.limit.e.Now() - r.result.AsOf)
	}
	return st
}
