package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/jatah-io/jatah/internal/web/bodies"
)

// Limiter calls the client's methods for one limit and, optionally, one plan. Get it from [Client.Limiter]. It may be
// copied and is safe for concurrent use.
type Limiter struct {
	c           *Client
	limit, plan string
	amounts     Plan
}

// Limiter returns a handle for a limit without contacting a node. Its calls fail if the limit does not exist.
func (c *Client) Limiter(limit string) Limiter { return Limiter{c: c, limit: limit} }

// Plan returns a Limiter that uses the named plan.
func (l Limiter) Plan(name string) Limiter {
	l.plan = name
	return l
}

// With returns a Limiter whose requests bring these amounts; see Request.Amounts.
func (l Limiter) With(amounts Plan) Limiter {
	l.amounts = amounts
	return l
}

func (l Limiter) request(key Key, cost int64) Request {
	return Request{Limit: l.limit, Key: key, Cost: cost, Plan: l.plan, Amounts: l.amounts}
}

// Take decides a request; see [Client.Take].
func (l Limiter) Take(ctx context.Context, key Key, cost int64) (Decision, error) {
	return l.c.Take(ctx, l.request(key, cost))
}

// TakeRoute is Take with the cost that the definition of the limit gives the route.
func (l Limiter) TakeRoute(ctx context.Context, key Key, route string) (Decision, error) {
	return l.c.Take(ctx, Request{Limit: l.limit, Key: key, Route: route, Plan: l.plan, Amounts: l.amounts})
}

// Refund returns tokens; see [Client.Refund].
func (l Limiter) Refund(ctx context.Context, key Key, cost int64) (Decision, error) {
	return l.c.Refund(ctx, l.request(key, cost))
}

// Charge takes tokens for finished work; see [Client.Charge].
func (l Limiter) Charge(ctx context.Context, key Key, cost int64) (Decision, error) {
	return l.c.Charge(ctx, l.request(key, cost))
}

// Reserve holds an estimated cost; see [Client.Reserve].
func (l Limiter) Reserve(
	ctx context.Context, key Key, estimate int64, ttl time.Duration,
) (Reservation, Decision, error) {
	return l.c.Reserve(ctx, l.request(key, estimate), ttl)
}

// Wait waits until a request passes; see [Client.Wait].
func (l Limiter) Wait(ctx context.Context, key Key, cost int64) (Decision, error) {
	return l.c.Wait(ctx, l.request(key, cost))
}

// Peek looks at a key; see [Client.Peek].
func (l Limiter) Peek(ctx context.Context, key Key) (State, error) {
	return l.c.Peek(ctx, l.request(key, 0))
}

// Reset makes a key full again; see [Client.Reset].
func (l Limiter) Reset(ctx context.Context, key Key) error { return l.c.Reset(ctx, l.limit, key) }

// Acquire takes a permit under the plan and the amounts of l; see [Client.Acquire].
func (l Limiter) Acquire(ctx context.Context, key Key, ttl time.Duration) (*Permit, Decision, error) {
	return l.c.acquire(ctx, l.request(key, 0), ttl)
}

// Waiter adapts the limit for a [Transport].
func (l Limiter) Waiter() Waiter {
	return WaitFunc(func(ctx context.Context, key string, cost int64) error {
		_, err := l.Wait(ctx, Key{key}, cost)
		return err
	})
}

// Wait repeats Take until the request passes, and then waits for its Delay. After a denial it sleeps for RetryAfter
// plus a random backoff. It keeps trying while no owner of the key answers. Waiters are not served in order. The error
// is nil only if the request passed. During a block it asks again after five seconds, plus the backoff.
//
// Wait fails at once with ErrDeadline and the last denial if the next try would miss the deadline. It fails with
// ErrImpossible if waiting cannot help. Nothing was taken in these cases, or if ctx ends between two tries. If ctx ends
// during a try, the error also wraps ErrUncertain.
func (c *Client) Wait(ctx context.Context, r Request) (Decision, error) {
	ctx = WithIdempotencyKey(ctx, "") // with a key, each try would get the first denial
	for n := 0; ; n++ {
		d, err := c.Take(ctx, r)
		p, isProblem := errors.AsType[*Problem](err)
		mayRepeat := !errors.Is(err, ErrUncertain) && !errors.Is(err, ErrDeadline)
		switch {
		case isProblem && p.noOwner() && mayRepeat:
			// An item of a batch has no Retry-After.
			if err := c.retry.pause(ctx, max(p.RetryAfter, time.Second), n, p); err != nil {
				return d, err
			}
			continue
		case err != nil:
			return d, err
		case d.Allowed:
			return c.delayed(ctx, r, d)
		case d.final():
			return d, fmt.Errorf("%w: %s", ErrImpossible, d.Reason)
		}
		after := d.RetryAfter
		if after == Never { // a fallback denies until the owner answers
			after = 0
		}
		if d.Blocked && endsInTime(ctx, after) {
			after = min(after, blockedPause)
		}
		if err := c.retry.pause(ctx, after, n, errDenied); err != nil {
			return d, err
		}
	}
}

// endsInTime reports whether a wait ends before the deadline of ctx.
func endsInTime(ctx context.Context, wait time.Duration) bool {
	end, ends := ctx.Deadline()
	return !ends || wait < time.Until(end)
}

var errDenied = errors.New("client: denied")

// delayed waits for the request's turn in a queue. If it cannot wait that long, it gives the place back.
func (c *Client) delayed(ctx context.Context, r Request, d Decision) (Decision, error) {
	began := time.Now()
	var err error
	if end, ends := ctx.Deadline(); ends && time.Until(end) < d.Delay {
		err = tooLate(d.Delay, time.Until(end), errQueue)
	} else if d.Delay > 0 {
		err = sleep(ctx, d.Delay)
	}
	if err == nil {
		return d, nil
	}
	r.Cost = d.Cost
	r.Route = ""
	r.take = fmt.Sprintf(`,"ago_ms":%d,"reset_after_ms":%d,"delay_ms":%d`,
		time.Since(began).Milliseconds(), d.ResetAfter.Milliseconds(), d.Delay.Milliseconds())
	d.Allowed = false
	d.RetryAfter = d.Delay
	if _, failed := c.Refund(context.WithoutCancel(ctx), r); failed != nil {
		err = fmt.Errorf("%w; its place in the queue could not be given back: %w", err, failed)
	}
	return d, err
}

var errQueue = errors.New("client: the wait in the queue is too long")

// State is the owner's view of a key. It may lack other nodes' uses of the last 0.1 s.
type State struct {
	Limit string
	Key   Key
	Plan  string // the plan that applies; "" for the amounts of the limit or an override
	Owner string // the node that answered for the key
	Mode  string

	Burst       int64
	Remaining   int64   // tokens that all nodes together may still admit at once
	Balance     float64 // tokens at the owner; negative when in debt
	Outstanding int64   // granted credit, which nodes spend without asking
	Credit      int64   // the part of Outstanding at the node that was asked
	Spent       int64   // tokens that are used, without Held; above Burst when in debt
	Held        int64   // tokens of open reservations, or the permits in use for a concurrency limit

	RetryAfter time.Duration // for a cost of 1; Never: no wait helps
	ResetAfter time.Duration // until the key is full; Never if that is not known
	Age        time.Duration // time since the owner sent this state
}

// Peek returns the exact state of a key and changes nothing. It ignores Cost and Route of the request.
func (c *Client) Peek(ctx context.Context, r Request) (State, error) {
	var b bodies.Peek
	if err := c.get(ctx, "/v1/peek?"+r.query(), "the state of a key", &b); err != nil {
		return State{}, err
	}
	state := State{
		Limit: b.Limit, Key: r.Key, Plan: b.Plan, Owner: b.Owner, Mode: b.Mode,
		Burst: b.Burst, Remaining: b.Remaining, Balance: b.Balance, Outstanding: b.Outstanding, Credit: b.Credit,
		Held: b.Held, RetryAfter: wait(b.RetryAfterMS), ResetAfter: wait(b.ResetAfterMS), Age: wait(&b.AgeMS),
	}
	if b.Spent != nil {
		state.Spent = *b.Spent
	}
	return state, nil
}

// Reset makes a key full again.
func (c *Client) Reset(ctx context.Context, limit string, key Key) error {
	r := Request{Limit: limit, Key: key}
	_, err := c.do(ctx, &call{method: http.MethodDelete, path: "/v1/keys?" + r.query(), safe: true})
	return err
}
