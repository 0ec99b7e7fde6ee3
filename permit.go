package jatah

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node/errs"
	"github.com/jatah-io/jatah/internal/node/keys"
)

// Permit is the right to run one request under a [Concurrency] limit. It ends when it is released, when it expires,
// when its limit is removed, or when its node ends. It is safe for concurrent use.
type Permit struct {
	Key string // the key that the permit counts for
	ID  string // unique in the cluster

	held *hybrid.Permit
}

// Acquire takes a permit of a [Concurrency] limit, if the key has one free. It waits for the key's owner and its
// backup, but not for a permit to become free. The Permit is nil if the Decision is not OK.
//
// The permit expires after ttl, unless it is renewed. A ttl of 0 means Limit.TTL, which is also the maximum.
// Release the permit when the work has ended, not when the client has gone.
//
// While the owner is silent, FallbackShare may give up to Limit.Max more permits, and FallbackAllow any number.
// The other fallbacks give none. Decision.Err has the errors of [Limiter.Take].
func (l *Limiter) Acquire(ctx context.Context, key string, ttl time.Duration) (*Permit, Decision) {
	return l.acquire(key, func() (*hybrid.Permit, hybrid.Decision) { return l.limit.Acquire(ctx, key, ttl) })
}

// acquireFor is Acquire for a permit that outlives this node.
func acquireFor(ctx context.Context, l *Limiter, key string, ttl time.Duration) (*Permit, Decision) {
	return l.acquire(key, func() (*hybrid.Permit, hybrid.Decision) { return l.limit.AcquireFor(ctx, key, ttl) })
}

func (l *Limiter) acquire(key string, get func() (*hybrid.Permit, hybrid.Decision)) (*Permit, Decision) {
	if err := keys.Check(key); err != nil {
		return nil, l.bad(err)
	}
	held, d := get()
	if held == nil {
		return nil, decisionOf(d)
	}
	return &Permit{Key: key, ID: held.ID(), held: held}, decisionOf(d)
}

// Release gives the permit back, even if ctx has ended. It returns ErrPermit if the permit was no longer held.
// On a nil Permit it does nothing.
func (p *Permit) Release(ctx context.Context) error {
	if p == nil {
		return nil
	}
	return p.held.Release(ctx)
}

// Renew makes the permit live for ttl from now. A ttl of 0 means Limit.TTL. Renew returns how long the permit now
// lives at least, which is less than ttl while the key's owner is silent.
// The error is ErrPermit if the permit is no longer held, or ErrInvalid for a ttl out of range.
func (p *Permit) Renew(ctx context.Context, ttl time.Duration) (time.Duration, error) {
	if p == nil {
		return 0, ErrPermit
	}
	return p.held.Renew(ctx, ttl)
}

// Reservation is a take whose real cost is known only later. Settle it once, with Commit or Cancel. If you never do,
// the estimate stays charged, and nothing leaks. It is safe for concurrent use, and must not be copied.
type Reservation struct {
	Key      string // the key that was charged; read only
	Estimate int64  // the tokens that were taken; read only

	l       *Limiter
	d       Decision         // the decision of Reserve
	chain   []hybrid.Receipt // under a parent, the limits that are not settled yet; otherwise nil
	at      int64            // the time of d, by the engine's clock
	settled atomic.Bool
}

// Reserve takes an estimated cost like [Limiter.Take]. The Reservation is nil if the Decision is not OK.
//
// Reserve uses no standing credit, so it usually waits for the key's owner.
//
// Prefer a high estimate. Commit gives unused tokens back, but a low estimate leaves a debt that later requests must
// wait for.
func (l *Limiter) Reserve(ctx context.Context, key string, estimate int64) (*Reservation, Decision) {
	return l.reserve(ctx, &Reservation{l: l, Key: key, Estimate: estimate})
}

// reserve is apart from Reserve, so that the compiler can keep the Reservation on the caller's stack.
func (l *Limiter) reserve(ctx context.Context, r *Reservation) (*Reservation, Decision) {
	all := l.take(ctx, &r.d, r.Key, r.Estimate, hybrid.Refundable)
	if !r.d.OK || r.d.Err != nil {
		return nil, r.d
	}
	if all != nil {
		r.chain = all.Receipts(0)
	}
	r.at = l.now()
	return r, r.d
}

// Commit settles the reservation at the actual cost, in tokens. It works even if ctx has ended.
//
// A cost above the estimate is charged like [Limiter.Charge]. A cost below it gives the rest back, except for tokens
// that have refilled, were reset or belong to a past window. A request that passed only by dry run changes nothing.
// A request that passed by FallbackAllow pays only for the cost above its estimate. These rules apply to each parent by
// itself.
//
// The Decision describes the key afterwards. If the estimate was right, it is the Decision of Reserve. Decision.Err is
// ErrInvalid for a negative cost or a second Commit. After ErrOverflow or ErrClosed you may call Commit again. That
// call settles only the limits that have failed.
func (r *Reservation) Commit(ctx context.Context, actual int64) Decision {
	if actual < 0 {
		return r.l.bad(fmt.Errorf("%w: %d", errs.ErrNegativeCost, actual))
	}
	if !r.settled.CompareAndSwap(false, true) {
		return r.l.bad(errs.ErrSettled)
	}
	if actual == r.Estimate {
		return r.d
	}
	ctx = context.WithoutCancel(ctx) // a cancelled request must be settled too
	c := hybrid.Correct(r.Estimate, actual, time.Duration(r.l.now()-r.at))
	d, failed := correct(ctx, r.l, r.Key, r.d, r.chain, c)
	if errors.Is(d.Err, ErrOverflow) || errors.Is(d.Err, ErrClosed) {
		r.chain = failed
		r.settled.Store(false)
	}
	return d
}

// Cancel is Commit with a cost of 0. After a Commit it changes nothing, so you can defer it.
func (r *Reservation) Cancel(ctx context.Context) Decision { return r.Commit(ctx, 0) }

// correct changes the cost of a take. chain describes a take under a parent. Without a chain, take describes it.
// failed has the receipts of the chain that gave an error.
func correct(ctx context.Context, l *Limiter, key string, take Decision, chain []hybrid.Receipt,
	c hybrid.Correction) (d Decision, failed []hybrid.Receipt) {
	if err := keys.Check(key); err != nil {
		return l.bad(err), nil
	}
	if chain == nil {
		*d.raw() = c.Apply(ctx, hybrid.Receipt{Limit: l.limit, Key: key, Decision: *take.raw()})
	} else {
		*d.raw(), failed = c.ApplyAll(ctx, chain)
	}
	d.tidy()
	return d, failed
}

// undo is Refund for n tokens of a take of which only the Decision is known. ago is the time since the take returned.
func undo(ctx context.Context, l *Limiter, key string, n int64, take Decision, ago time.Duration) Decision {
	chain := l.limit.Chain(key)
	hybrid.Attribute(chain, *take.raw())
	d, _ := correct(ctx, l, key, take, chain, hybrid.Correction{Refund: true, N: n, Ago: ago})
	return d
}
