package frameworks

import (
	"context"
	"time"

	"github.com/ulule/limiter/v3"

	"github.com/jatah-io/jatah"
)

// UluleStore is a store for github.com/ulule/limiter. The matching algorithm is jatah.AnchoredWindow.
//
// The rate of each call applies. It must have the period of the Limiter's window, so use one store for each period.
type UluleStore struct{ Limiter *jatah.Limiter }

// Get counts one request.
func (s UluleStore) Get(ctx context.Context, key string, rate limiter.Rate) (limiter.Context, error) {
	return s.Increment(ctx, key, 1, rate)
}

// Increment takes count tokens if the key has that many, and otherwise none. A negative count is a refund.
func (s UluleStore) Increment(ctx context.Context, key string, count int64, r limiter.Rate) (limiter.Context, error) {
	l, err := s.Limiter.With(jatah.Plan{Rate: jatah.Per(r.Limit, r.Period)})
	if err != nil {
		return limiter.Context{}, err
	}
	var d jatah.Decision
	if count < 0 {
		d = l.Refund(context.WithoutCancel(ctx), validKey(key), -count)
	} else {
		d = take(ctx, l, key, count)
	}
	reset := time.Now().Add(d.ResetAfter).Unix()
	return limiter.Context{Limit: r.Limit, Remaining: d.Remaining, Reset: reset, Reached: !d.OK}, d.Err
}

// Peek counts nothing. Reached reports that the next request would be denied.
func (s UluleStore) Peek(ctx context.Context, key string, rate limiter.Rate) (limiter.Context, error) {
	state, err := s.Increment(ctx, key, 0, rate)
	state.Reached = state.Reached || state.Remaining == 0
	return state, err
}

// Reset refills the key.
func (s UluleStore) Reset(ctx context.Context, key string, rate limiter.Rate) (limiter.Context, error) {
	if err := s.Limiter.Reset(ctx, validKey(key)); err != nil {
		return limiter.Context{}, err
	}
	return s.Peek(ctx, key, rate)
}
