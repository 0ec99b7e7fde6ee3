package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/internal/web/problems"
)

// maxKey is the length of the longest key that a node accepts, in bytes.
const maxKey = 1024

var errKey = fmt.Errorf("%w: the key is empty or too long", ErrInvalid)

// MiddlewareConfig configures [Limiter.Middleware].
type MiddlewareConfig struct {
	// Key returns whose usage a request counts toward. It is required.
	Key func(*http.Request) Key
	// FailOpen serves requests while no node responds. By default they get 503.
	FailOpen bool
	// OnError is called for each request without a decision. The default logs at most one line per second.
	OnError func(*http.Request, error)
}

// Middleware returns middleware that takes one token, or the cost of the Limiter's route, for each request:
//
//	handler := c.Limiter("api").Middleware(client.MiddlewareConfig{Key: userOf})(mux)
//
// Its headers and denials are those of the embedded middleware. A rejected call never fails open: an empty or overlong
// key gets 400, and a wrong token or an unknown limit gets 500. Middleware panics if cfg.Key is nil.
func (l *Limiter) Middleware(cfg MiddlewareConfig) func(http.Handler) http.Handler {
	if cfg.Key == nil {
		panic("client: MiddlewareConfig.Key is nil")
	}
	if cfg.OnError == nil {
		var logged atomic.Int64
		cfg.OnError = func(r *http.Request, err error) {
			if now := time.Now().Unix(); logged.Swap(now) != now {
				slog.WarnContext(r.Context(), "no rate limit decision", "limit", l.name, "error", err)
			}
		}
	}
	gate := &floodGate{slots: make(chan struct{}, maxInFlight)}
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			// A client that hangs up must not be able to cause an error, which might fail open.
			d, outage := gate.admit(context.WithoutCancel(r.Context()), l, cfg.Key(r), w.Header())
			if d.Err != nil {
				cfg.OnError(r, d.Err)
			}
			problems.Expose(w.Header(), r.Header)
			if d.OK && d.Delay > 0 {
				d.Err = sleep(r.Context(), d.Delay)
				d.OK = d.Err == nil
			}
			if failsOpen := outage && cfg.FailOpen; d.OK || failsOpen {
				next.ServeHTTP(w, r)
				return
			}
			deny(w, r, &d)
		})
	}
}

// maxInFlight bounds the concurrent decisions of one middleware. Each needs a connection, and opening thousands takes
// so long that all of them time out.
const maxInFlight = 256

var errBusy = fmt.Errorf("%w: all connections are busy", ErrUnavailable)

// A floodGate keeps a flood from looking like an outage.
type floodGate struct {
	slots       chan struct{}
	silentSince atomic.Pointer[time.Time] // the start of the first request since the last decision
}

// admit calls l.admit when a slot is free, unless that leaves the node less than half of the time.
func (g *floodGate) admit(ctx context.Context, l *Limiter, key Key, head http.Header) (d Decision, outage bool) {
	// A node would close the connection over a huge key, which looks like an outage.
	if size := len(strings.Join(key, " ")); size == 0 || size > maxKey {
		return Decision{Err: errKey}, false
	}
	ctx, cancel := context.WithTimeout(ctx, l.c.timeout)
	defer cancel()
	begin := time.Now()
	g.silentSince.CompareAndSwap(nil, &begin)
	flooded := len(g.slots) == maxInFlight
	select {
	case g.slots <- struct{}{}:
		defer func() { <-g.slots }()
		if d, outage = l.admit(ctx, key, head); !outage {
			g.silentSince.Store(nil)
			return d, false
		}
		flooded = flooded || len(g.slots) == maxInFlight
	case <-time.After(l.c.timeout / 2):
		d, flooded = Decision{Err: errBusy}, true
	}
	// Stalled nodes fill the slots too, but then no request gets a decision.
	since := g.silentSince.Load()
	stalled := since != nil && begin.Sub(*since) > 3*l.c.timeout
	return d, stalled || !flooded
}

// admit decides a request and copies the node's rate limit headers to head. outage reports an error that may fail open.
func (l *Limiter) admit(ctx context.Context, key Key, head http.Header) (d Decision, outage bool) {
	body := l.object(key).text("route", l.route).end()
	k := &call{method: http.MethodPost, path: "/v1/take", body: body, denies: true}
	resp, err := l.c.do(ctx, l.c.within(l.c.timeout, k))
	if err != nil {
		return Decision{Err: err}, !k.mustDeny && rejection(err) == nil
	}
	for name, values := range resp.Header {
		if strings.HasPrefix(strings.TrimPrefix(name, "X-"), "Ratelimit") || name == "Retry-After" {
			head[name] = values
		}
	}
	d = resp.decision(key)
	return d, d.Err != nil
}

// rejection returns the problem in err if it is a redirect, or a 4xx other than 429.
func rejection(err error) *Problem {
	if p, ok := errors.AsType[*Problem](err); ok && p.Status < 500 && p.Status != http.StatusTooManyRequests {
		return p
	}
	return nil
}

// deny responds to a request that may not pass.
func deny(w http.ResponseWriter, r *http.Request, d *Decision) {
	head := w.Header()
	status, slug, detail := http.StatusTooManyRequests, "rate-limited", problems.DetailLimited
	wait := `,"retry_after_ms":` + string(encode(Duration{d.RetryAfter}))
	members := `,"violated":` + string(encode([]string{d.Limit})) + wait
	switch p := rejection(d.Err); {
	case errors.Is(d.Err, errKey), p != nil && strings.HasPrefix(p.Field, "key"):
		status, slug, members = http.StatusBadRequest, "bad-request", ""
		detail = "Rejected, because the rate limit key is missing or invalid."
	case p != nil:
		status, slug, detail, members = http.StatusInternalServerError, "internal", "The limiter is misconfigured.", ""
	case d.Err != nil:
		head.Set("Retry-After", "1")
		wait = `,"retry_after_ms":1000`
		fallthrough
	case d.Source == "deny":
		status, slug, detail, members = http.StatusServiceUnavailable, "unavailable", problems.DetailUnavailable, wait
	case d.Blocked:
		head.Set(problems.BlockedHeader, "true")
		detail, members = problems.DetailBlocked, `,"blocked":true`+members
	case d.RetryAfter == Never:
		detail = problems.DetailNever
	}
	head.Set("Cache-Control", "no-store")
	problems.ShareDenial(head, r.Header)
	if problems.WritePage(w, r, status) {
		return
	}
	head.Set("Content-Type", problems.ContentType)
	w.WriteHeader(status)
	_, _ = w.Write(append(problems.Append(nil, slug, status, detail), members+"}\n"...)) // fails if the client has left
}
