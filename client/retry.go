package client

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"

	"github.com/jatah-io/jatah/internal/lib/chans"
	"github.com/jatah-io/jatah/internal/lib/errtext"
)

// Retry configures exponential backoff with full jitter. The pause before attempt n+1 is random, up to
// min(Max, Base*2^(n-1)), and is added to any Retry-After. Zero fields take their defaults.
type Retry struct {
	// Attempts bounds the number of attempts, including the first. The default is 4.
	Attempts int
	// Base is the longest pause after the first failure. The default is 50 ms.
	Base time.Duration
	// Max bounds the growing pause. The default is 5 s.
	Max time.Duration
	// MaxRetryAfter is the longest Retry-After that a call waits for. A longer one fails the call with ErrPaused.
	// The default is a minute in a Config, and an hour in a TransportConfig.
	MaxRetryAfter time.Duration
}

func (r Retry) withDefaults(maxRetryAfter time.Duration) (Retry, error) {
	if r.Attempts < 0 || r.Base < 0 || r.Max < 0 || r.MaxRetryAfter < 0 {
		return r, errtext.Errorf("%w: Retry: no field may be negative; use 0 for the default", ErrConfig)
	}
	r.Attempts = cmp.Or(r.Attempts, 4)
	r.Base = cmp.Or(r.Base, 50*time.Millisecond)
	r.Max = cmp.Or(r.Max, max(5*time.Second, r.Base))
	r.MaxRetryAfter = cmp.Or(r.MaxRetryAfter, maxRetryAfter)
	return r, nil
}

// backoff returns the pause after n+1 failures.
func (r *Retry) backoff(n int) time.Duration {
	whole := r.Max
	if n < 63 && r.Base <= r.Max>>n {
		whole = r.Base << n
	}
	return rand.N(whole)
}

// pause sleeps for after plus a backoff. Its error wraps cause, the failure of the last attempt.
func (r *Retry) pause(ctx context.Context, after time.Duration, n int, cause error) error {
	backoff := r.backoff(n)
	if end, ends := ctx.Deadline(); ends {
		left := time.Until(end)
		if left <= after {
			return deadlineError(after, left, cause)
		}
		backoff = min(backoff, (left-after)/2) // leaves time for the next attempt
	}
	if err := chans.SleepContext(ctx, saturatingAdd(after, backoff)); err != nil {
		return errorf("waiting for the next attempt: %w; the last one: %w", err, cause)
	}
	return nil
}

// deadlineError returns an ErrDeadline that says how much time is missing.
func deadlineError(needs, left time.Duration, cause error) error {
	return errtext.Errorf("%w: it needs at least %v, but only %v remain: %w", ErrDeadline, needs, max(0, left), cause)
}

// saturatingAdd adds b, which must not be negative, without overflow.
func saturatingAdd(a, b time.Duration) time.Duration { return min(a, Never-b) + b }
