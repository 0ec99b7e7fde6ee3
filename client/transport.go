package client

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/jatah-io/jatah/internal/web/bodies"
)

// Waiter lets requests pass as fast as a limit allows.
type Waiter interface {
	// Wait returns nil when the request may be sent. Otherwise it returns an error, at the latest when ctx ends.
	Wait(ctx context.Context, key string, cost int64) error
}

// WaitFunc adapts a function to a [Waiter].
type WaitFunc func(ctx context.Context, key string, cost int64) error

// Wait calls the function.
func (f WaitFunc) Wait(ctx context.Context, key string, cost int64) error { return f(ctx, key, cost) }

// Waiting adapts a Wait method that also returns a decision:
//
//	client.Waiting(limiter.Wait) // limiter is a *jatah.Limiter
//
// For a limit that is asked over HTTP, use [Limiter.Waiter].
func Waiting[D any](wait func(ctx context.Context, key string, cost int64) (D, error)) Waiter {
	return WaitFunc(func(ctx context.Context, key string, cost int64) error {
		_, err := wait(ctx, key, cost)
		return err
	})
}

// TransportConfig configures a [Transport]. With the zero value, only the remote's refusals slow requests down.
type TransportConfig struct {
	// Limit paces all requests, including retries. It is optional.
	Limit Waiter
	// Key groups the requests that are paced and paused together. The default is the URL's host and port.
	Key func(*http.Request) string
	// Cost returns a request's cost in tokens. The default is 1.
	Cost func(*http.Request) int64
	// Retry bounds tries and pauses.
	Retry Retry
	// MaxKeys bounds the number of paused keys. The default is 4096. Beyond that, the pause that ends first is
	// forgotten.
	MaxKeys int
}

// Transport is an http.RoundTripper that paces outgoing requests by a limit and obeys the remote's refusals. Use
// [NewTransport]. It is safe for concurrent use.
//
// A refusal is a 429, or a 403, 418, 420, 503 or 529 that names a wait. The wait comes from Retry-After: seconds with
// or without a fraction, a duration, a date or a Unix time. Without that header, it is the reset of a used-up quota in
// the rate limit headers. A refusal pauses all requests of the key for that wait plus a backoff, which grows with each
// refusal in a row. The limit also holds after a pause: a request whose turn came meanwhile pays for a new turn.
// If Jatah's middleware refuses a blocked key, the wait is at most five seconds, because a block can be removed.
//
// A refused request is sent again, up to Retry.Attempts times in all. It needs an idempotent method or an
// Idempotency-Key, and a GetBody if it has a body. Otherwise the caller gets the refusal. The same happens if the pause
// exceeds the deadline or Retry.MaxRetryAfter. Errors of the base transport are returned unchanged.
//
// A new request fails at once with ErrDeadline if the pause outlasts its deadline, and with ErrPaused if the pause
// exceeds Retry.MaxRetryAfter.
type Transport struct {
	base   http.RoundTripper
	cfg    TransportConfig
	pauses *pauses
}

// NewTransport wraps base, or http.DefaultTransport if base is nil. Errors wrap ErrConfig.
func NewTransport(base http.RoundTripper, cfg TransportConfig) (*Transport, error) {
	if base == nil {
		base = http.DefaultTransport
	}
	if cfg.Key == nil {
		cfg.Key = hostOf
	}
	if cfg.Cost == nil {
		cfg.Cost = func(*http.Request) int64 { return 1 }
	}
	switch {
	case cfg.MaxKeys < 0:
		return nil, fmt.Errorf("%w: MaxKeys must not be negative; leave it 0 for 4096", ErrConfig)
	case cfg.MaxKeys == 0:
		cfg.MaxKeys = 4096
	}
	var err error
	if cfg.Retry, err = cfg.Retry.withDefaults(time.Hour); err != nil {
		return nil, err
	}
	return &Transport{base: base, cfg: cfg, pauses: newPauses(&cfg.Retry, cfg.MaxKeys)}, nil
}

func hostOf(r *http.Request) string { return strings.ToLower(r.URL.Host) }

// RoundTrip waits for the request's turn, sends it, and retries after a refusal if it can.
func (t *Transport) RoundTrip(r *http.Request) (*http.Response, error) {
	key := t.cfg.Key(r)
	cost := t.cfg.Cost(r)
	for n := 1; ; n++ {
		if err := t.admit(r.Context(), key, cost); err != nil {
			closeBody(r)
			return nil, err
		}
		sent := time.Now()
		resp, err := t.base.RoundTrip(r)
		if err != nil {
			return nil, err
		}
		pause, refused := t.note(key, sent, resp)
		if !refused || n >= t.cfg.Retry.Attempts || !t.worthWaiting(r.Context(), pause) {
			return resp, nil
		}
		again := replay(r)
		if again == nil {
			return resp, nil
		}
		discard(resp)
		r = again
	}
}

// note pauses the key if the response is a refusal, and returns the length of the pause.
func (t *Transport) note(key string, sent time.Time, resp *http.Response) (pause time.Duration, refused bool) {
	now := time.Now()
	after, refused := refusal(resp, now)
	if !refused {
		t.pauses.passed(key, sent)
		return 0, false
	}
	if resp.Header.Get(bodies.BlockedHeader) != "" {
		after = min(after, blockedPause)
	}
	return t.pauses.refused(key, sent, now, after), true
}

// worthWaiting says whether a request may wait for so long.
func (t *Transport) worthWaiting(ctx context.Context, pause time.Duration) bool {
	if end, ends := ctx.Deadline(); ends && time.Until(end) <= pause {
		return false
	}
	return pause <= t.pauses.longest() && ctx.Err() == nil
}

// admit waits for the key's pause and for the limit.
//
// A request whose turn comes during a pause waits for a new turn. If it kept its turn, all such requests would leave
// together at the end of the pause.
func (t *Transport) admit(ctx context.Context, key string, cost int64) error {
	for {
		if err := t.pauses.wait(ctx, key); err != nil {
			return err
		}
		if t.cfg.Limit == nil {
			return nil
		}
		if err := t.cfg.Limit.Wait(ctx, key, cost); err != nil {
			return errorf("pacing %q: %w", key, err)
		}
		if t.pauses.left(key) <= 0 {
			return nil
		}
	}
}

// replay returns the request for a retry, or nil if the request cannot be repeated.
func replay(r *http.Request) *http.Request {
	switch r.Method {
	case "", http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace, http.MethodPut, http.MethodDelete:
	default:
		if r.Header["Idempotency-Key"] == nil && r.Header["X-Idempotency-Key"] == nil {
			return nil
		}
	}
	if r.Body == nil || r.Body == http.NoBody {
		return r
	}
	if r.GetBody == nil {
		return nil
	}
	body, err := r.GetBody()
	if err != nil {
		return nil
	}
	again := *r // a RoundTripper must not change the request that it got
	again.Body = body
	return &again
}

// CloseIdleConnections closes the idle connections of the base transport, if the base supports that.
func (t *Transport) CloseIdleConnections() {
	if c, ok := t.base.(interface{ CloseIdleConnections() }); ok {
		c.CloseIdleConnections()
	}
}

// discard drains a short response, so that its connection can be reused.
func discard(resp *http.Response) {
	const most = 64 << 10
	if resp.ContentLength <= most {
		late := time.AfterFunc(time.Second, func() { resp.Body.Close() })
		defer late.Stop()
		_, _ = io.CopyN(io.Discard, resp.Body, most)
	}
	resp.Body.Close()
}

func closeBody(r *http.Request) {
	if r.Body != nil {
		r.Body.Close()
	}
}
