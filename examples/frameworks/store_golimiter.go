package frameworks

import (
	"context"
	"errors"
	"time"

	"github.com/jatah-io/jatah"
)

// GoLimiterStore is a store for github.com/sethvargo/go-limiter. Use it with jatah.FixedWindow.
type GoLimiterStore struct{ Limiter *jatah.Limiter }

// Take counts one request. reset is a Unix time in nanoseconds.
func (s GoLimiterStore) Take(ctx context.Context, key string) (tokens, remaining, reset uint64, ok bool, err error) {
	d := take(ctx, s.Limiter, key, 1)
	reset = uint64(resetTime(d).UnixNano()) // The middleware also sends it as Retry-After.
	return uint64(capacity(s.Limiter)), uint64(d.Remaining), reset, d.OK, d.Err
}

// Get counts nothing. An unused key has all its tokens.
func (s GoLimiterStore) Get(ctx context.Context, key string) (tokens, remaining uint64, err error) {
	state, err := s.Limiter.Peek(context.WithoutCancel(ctx), validKey(key))
	return uint64(state.Burst), uint64(state.Remaining), err
}

// Set is not supported. Give a key its own quota with [jatah.Node.SetOverride].
func (GoLimiterStore) Set(context.Context, string, uint64, time.Duration) error {
	return errors.ErrUnsupported
}

// Burst is not supported, because a key never holds more than its quota.
func (GoLimiterStore) Burst(context.Context, string, uint64) error { return errors.ErrUnsupported }

// Close does nothing, because other limits may use the node.
func (GoLimiterStore) Close(context.Context) error { return nil }
