package jatah

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node/errs"
)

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
	pending := l.take(ctx, &r.d, r.Key, r.Estimate, hybrid.Refundable)
	if !r.d.OK || r.d.Err != nil {
		return nil, r.d
	}
	if pending != nil {
		r.chain = pending.Receipts()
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
	if wasSettled := r.settled.Swap(true); wasSettled {
		return r.l.bad(errs.ErrSettled)
	}
	if actual == r.Estimate {
		return r.d
	}
	ctx = context.WithoutCancel(ctx) // a cancelled request must be settled too
	c := hybrid.Correct(r.Estimate, actual, time.Duration(r.l.now()-r.at))
	d, failed := r.l.correct(ctx, r.Key, r.d, r.chain, c)
	if errors.Is(d.Err, ErrOverflow) || errors.Is(d.Err, ErrClosed) {
		r.chain = failed
		r.settled.Store(false)
	}
	return d
}

// Cancel is Commit with a cost of 0. After a Commit it changes nothing, so you can defer it.
func (r *Reservation) Cancel(ctx context.Context) Decision { return r.Commit(ctx, 0) }

// Receipt describes a take that has passed. [Result.Receipt] returns one.
//
// A caller may also fill one in from the Decision of a take. Such a receipt stands for the limit and all its present
// parents. It may give fewer tokens back to them, because it lacks the state of each limit.
type Receipt struct {
	Key      string   // the key that was charged
	Cost     int64    // the tokens that were taken
	Decision Decision // the answer to the take

	chain      []hybrid.Receipt // nil if the take has charged no parent
	knowsChain bool             // false if a caller has filled the receipt in
}

// oldestTake bounds the age of a take. A larger age could overflow at the owner, and the take would seem new.
const oldestTake = Never / 2

// Settle corrects a take to its actual cost, in tokens, by the rules of [Reservation.Commit]. Use it for the takes of
// [Node.TakeAll], or for a take that another process has made. l must be the Limiter of that take.
// ago is the time since the receipt was made. A negative time counts as 0.
//
// Unlike Commit, Settle keeps no state, and trusts its caller. Call it at most once for each take, and only if the take
// has passed. Otherwise the key gets back tokens that it has not paid. Settle may fail if ctx has ended, so a handler
// passes [context.WithoutCancel] of the request's context.
//
// The Decision describes the key afterwards. Decision.Err is ErrInvalid for a bad key or a negative cost.
func (l *Limiter) Settle(ctx context.Context, r Receipt, actual int64, ago time.Duration) Decision {
	if least := min(r.Cost, actual); least < 0 {
		return l.bad(fmt.Errorf("%w: %d", errs.ErrNegativeCost, least))
	}
	if !r.knowsChain {
		r.chain = l.limit.Chain(r.Key)
		hybrid.Attribute(r.chain, r.Decision)
	}
	ago = min(max(0, ago), oldestTake)
	d, _ := l.correct(ctx, r.Key, r.Decision, r.chain, hybrid.Correct(r.Cost, actual, ago))
	return d
}

// correct changes the cost of a take. chain describes a take under a parent. Without a chain, take describes it.
// failed has the receipts of the chain that gave an error.
func (l *Limiter) correct(ctx context.Context, key string, take Decision, chain []hybrid.Receipt,
	c hybrid.Correction) (d Decision, failed []hybrid.Receipt) {
	if err := hybrid.CheckKey(key); err != nil {
		return l.bad(err), nil
	}
	if chain == nil {
		return c.Apply(ctx, hybrid.Receipt{Limit: l.limit, Key: key, Decision: take}), nil
	}
	return c.ApplyAll(ctx, chain)
}
