package node

import (
	"context"
	"fmt"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/spec"
)

// Limiter decides the requests of one limit under one quota. It is the engine's handle with the checks of arguments
// that callers need, and has no state of its own, so the conversions between the two and to jatah.Limiter are free.
// Methods that jatah.Limiter also has are documented there.
type Limiter hybrid.Limit

// Handle returns the engine's handle of the limit.
func (l *Limiter) Handle() *hybrid.Limit { return (*hybrid.Limit)(l) }

func limiterOf(handle *hybrid.Limit, err error) (*Limiter, error) { return (*Limiter)(handle), err }

// Limit returns a copy of the current definition, with its defaults.
func (l *Limiter) Limit() spec.Spec { return l.Handle().Spec() }

// LimitFor returns the definition that applies to a key. It is cheap enough for each request.
func (l *Limiter) LimitFor(key string) *hybrid.KeyLimit { return l.Handle().LimitFor(key) }

// Plan returns the Limiter for one of the limit's plans, or for its default quota if the name is "".
func (l *Limiter) Plan(name string) (*Limiter, error) {
	if err := l.Handle().Err(); err != nil {
		return nil, err
	}
	if plan, ok := l.Handle().Plan(name); ok {
		return (*Limiter)(plan), nil
	}
	return nil, fmt.Errorf("%w: limit %q has no plan %.80q", spec.ErrUnknownPlan, l.Handle().Current().Name, name)
}

// With returns the Limiter for a per-request quota. An inline limit accepts none.
func (l *Limiter) With(quota spec.Plan) (*Limiter, error) {
	if quota.IsZero() {
		return l, nil
	}
	return limiterOf(l.Handle().With(quota))
}

// PreviewWith is like [Limiter.With], but does not cache the quota, so a read-only caller cannot fill the cache.
// Use the Limiter at once, for Limit, Peek and Reset, and not to take.
func (l *Limiter) PreviewWith(quota spec.Plan) (*Limiter, error) {
	if quota.IsZero() {
		return l, nil
	}
	return limiterOf(l.Handle().PreviewWith(quota))
}

// Take takes cost tokens from a key and its parents, or denies the request.
func (l *Limiter) Take(ctx context.Context, key string, cost int64) (d hybrid.Decision) {
	// Begin writes to d, because returning a Decision would cost a tenth of the time of a local take.
	if pending := l.Handle().Begin(ctx, &d, key, cost, hybrid.Plain); pending != nil {
		return l.Handle().Finish(ctx, pending)
	}
	return d
}

// Wait blocks until the request is allowed, or fails.
func (l *Limiter) Wait(ctx context.Context, key string, cost int64) hybrid.Decision {
	return l.Handle().Wait(ctx, key, cost)
}

// reject returns the Decision for an invalid call.
func (l *Limiter) reject(err error) hybrid.Decision {
	return hybrid.Decision{Mode: l.Handle().Current().Mode, Err: err}
}

// Peek returns the state of a key at its owner.
func (l *Limiter) Peek(ctx context.Context, key string) (hybrid.State, error) {
	if err := hybrid.CheckKey(key); err != nil {
		return hybrid.State{Limit: l.Handle().Current().Name, Key: key}, err
	}
	state, _, err := l.Handle().Peek(ctx, key, 0)
	return state, err
}

// Refund returns n tokens to a key and its parents.
func (l *Limiter) Refund(ctx context.Context, key string, n int64) hybrid.Decision {
	return l.correct(ctx, key, hybrid.Decision{}, l.Handle().Chain(key), hybrid.Correction{Refund: true, N: n})
}

// Charge takes n tokens from a key and its parents, even if that leaves a debt.
func (l *Limiter) Charge(ctx context.Context, key string, n int64) hybrid.Decision {
	return l.correct(ctx, key, hybrid.Decision{}, l.Handle().Chain(key), hybrid.Correction{N: n})
}

// ChargeNow is like [Limiter.Charge], but the owner drops the tokens if they no longer count when they arrive, so a
// charge at the end of a fixed window does not exhaust the next window. It does not charge the parents.
func (l *Limiter) ChargeNow(ctx context.Context, key string, n int64) hybrid.Decision {
	if err := hybrid.CheckKey(key); err != nil {
		return l.reject(err)
	}
	return l.Handle().ChargeNow(ctx, key, n)
}

// Reset refills a key, but not its parents.
func (l *Limiter) Reset(ctx context.Context, key string) error {
	if err := hybrid.CheckKey(key); err != nil {
		return err
	}
	return l.Handle().Reset(ctx, key)
}

// Cost returns the cost of a route by the limit's Costs, or 1 if no entry matches. An exact entry wins, then the
// longest prefix. Routes are compared byte for byte, without normalization.
func (l *Limiter) Cost(route string) int64 { return l.Handle().Costs().Of(route) }

// HighestCost is [Limiter.Cost] for a URL path from a client. Unless the path itself is listed, it costs at least as
// much as its variants that differ in case, in a trailing slash or in a suffix such as ".json".
func (l *Limiter) HighestCost(path string) int64 { return l.Handle().Costs().Highest(path) }
