package hybrid

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/internal/waiting"
	"github.com/jatah-io/jatah/hybrid/spec"
)

// Errors of [Limit.Wait].
var (
	// ErrDeadline means that the context ends before the request can pass.
	ErrDeadline = errors.New("jatah: the context ends before the request can pass")
	// ErrImpossible means that no wait is long enough.
	ErrImpossible = errors.New("jatah: the request can never pass")
	// ErrAboveShare is the ErrImpossible of a limit in mode Split.
	ErrAboveShare = fmt.Errorf("%w: in mode split, the cost must fit this node's share of the burst", ErrImpossible)
)

// The bounds of the interval between two attempts for one key. There is a maximum because the notice of a refund on
// another node may be lost.
const (
	minRetryInterval = 200 * time.Microsecond
	maxRetryInterval = owner.MaxDenialTTL
)

// Wait blocks until the request is allowed, or fails with an error in the Decision. It uses real timers.
func (l *Limit) Wait(ctx context.Context, key string, cost int64) Decision {
	c := waitCall{limit: l, key: key, cost: cost}
	d := c.admit(ctx)
	if d.Err == nil && d.Delay > 0 {
		admittedAt := l.e.Now()
		if err := l.sleep(ctx, d.Delay); err != nil {
			refund := Correction{Refund: true, N: cost, Ago: time.Duration(l.e.Now() - admittedAt)}
			if c.chain == nil {
				refund.Apply(context.WithoutCancel(ctx), Receipt{Limit: l, Key: key, Decision: d})
			} else {
				refund.ApplyAll(context.WithoutCancel(ctx), c.chain)
			}
			d.OK, d.RetryAfter, d.Err = false, d.Delay, err
		}
	}
	if d.Err != nil {
		d.RetryAfter = waitWithError(d.RetryAfter)
	}
	return d
}

// EndWaits makes all present and future calls of [Limit.Wait] that block fail with ErrClosed.
func (e *Engine) EndWaits() { e.endWaits() }

// WaitedKeys returns the number of keys with blocked calls of Wait, under all quotas of the limit.
func (l *Limit) WaitedKeys() int { return l.waiters.Len() }

// sleep waits for the delay of an admitted request. It fails at once if the deadline of ctx comes earlier.
func (l *Limit) sleep(ctx context.Context, delay time.Duration) error {
	if end, hasDeadline := ctx.Deadline(); hasDeadline && time.Until(end) < delay {
		return &deadlineError{delay, max(0, time.Until(end))}
	}
	t := time.NewTimer(delay)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-l.waits.Done():
		return ErrClosed
	}
}

// waitedLimit implements [waiting.Limit] without adding methods to Limit.
type waitedLimit struct{ l *Limit }

func (w waitedLimit) Now() int64                     { return w.l.e.Now() }
func (w waitedLimit) ParentEasedSince(at int64) bool { return w.l.parentEasedSince(at) }

func (w waitedLimit) Estimator(key string) waiting.Estimator {
	_, origin := w.l.OverrideFor(key)
	s := &w.l.def.Load().spec
	quotaVaries := w.l != w.l.root || len(s.Plans) > 0 || origin != spec.NoOverride
	if quotaVaries || len(s.Rates) > 1 || s.Parent != "" {
		return waiting.Estimator{}
	}
	return waiting.NewEstimator(s)
}

// waitCall is the state of one call of Wait.
type waitCall struct {
	limit *Limit
	key   string
	cost  int64
	chain []Receipt // of an admission that is delayed under a parent
}

// waitAttempt is one take of a waitCall: decided, pending, or not made yet.
type waitAttempt struct {
	at       int64 // the engine's clock before the take; 0: it was not made yet
	decision Decision
	pending  *Pending
}

// admit blocks until the limit allows the request, or the Decision has an error.
func (c *waitCall) admit(ctx context.Context) Decision {
	l := c.limit
	if err := ctx.Err(); err != nil {
		return c.failed(err)
	}
	if l.waiters.Find(waitedLimit{l}, c.key) != nil {
		switch {
		case c.cost < 0:
			return c.failed(fmt.Errorf("%w: %d", ErrNegativeCost, c.cost))
		case l.NeverFits(c.key, c.cost):
			return c.failed(ErrImpossible)
		}
		return c.queue(ctx, waitAttempt{})
	}
	var first waitAttempt
	_, hasDeadline := ctx.Deadline()
	if hasDeadline { // without a deadline, the fast path need not read the clock
		first.at = l.e.Now()
	}
	c.begin(ctx, &first)
	switch {
	case first.pending != nil:
		if !hasDeadline { // this is still before the owner's response
			first.at = l.e.Now()
		}
	case first.conclude():
		return first.decision
	case !hasDeadline: // the time of the denial is unknown, so it must not be used to reject other waiters
		first = waitAttempt{}
	case first.misses(c.deadline(ctx)):
		return first.decision
	}
	return c.queue(ctx, first)
}

// begin starts a take. It leaves the attempt pending if the take waits for an owner, unless the limit has a parent.
func (c *waitCall) begin(ctx context.Context, a *waitAttempt) {
	p := c.limit.Begin(ctx, &a.decision, c.key, c.cost, Plain)
	if p == nil || p.Chain() == nil {
		a.pending = p
		return
	}
	a.decision = c.limit.Finish(ctx, p)
	if a.decision.Delay > 0 {
		c.chain = p.Chain().Receipts(0)
	}
}

// deadline returns the deadline of ctx on the engine's clock. The result is never too early.
func (c *waitCall) deadline(ctx context.Context) int64 {
	end, hasDeadline := ctx.Deadline()
	if !hasDeadline {
		return waiting.NoDeadline
	}
	left := time.Until(end)
	return waiting.Add(c.limit.e.Now(), int64(left))
}

func (c *waitCall) failed(err error) Decision {
	return Decision{Mode: c.limit.Current().Mode, Err: err}
}

// late returns the decision for a waiter that the queue has rejected.
func (c *waitCall) late(w *waiting.Waiter) Decision {
	d := c.failed(&deadlineError{w.Needs, time.Duration(max(0, w.Deadline-c.limit.e.Now()))})
	d.RetryAfter = w.Needs
	return d
}

// queue waits until the request is the head of the key's queue, and then until the limit allows it.
func (c *waitCall) queue(ctx context.Context, first waitAttempt) Decision {
	l := c.limit
	if l.waits.Err() != nil {
		return c.failed(ErrClosed)
	}
	w := &waiting.Waiter{Cost: c.cost, Deadline: c.deadline(ctx)}
	q, isHead := l.waiters.Join(waitedLimit{l}, c.key, w)
	if q == nil {
		return c.late(w)
	}
	defer q.Leave(w)
	if first.pending != nil { // this attempt began before the others arrived, so it may pass first
		first.decision = l.Finish(ctx, first.pending)
		if first.conclude() {
			return first.decision
		}
	}
	if !isHead {
		select {
		case <-w.Wake:
		case <-l.waits.Done():
			return c.failed(ErrClosed)
		case <-ctx.Done():
			return c.failed(ctx.Err())
		}
		if w.Late {
			return c.late(w)
		}
		first = waitAttempt{} // the first attempt is out of date
	}
	return c.retryAsHead(ctx, q, w, first)
}

// retryAsHead retries the head's take until it passes or fails. last is a denial, or the zero attempt.
func (c *waitCall) retryAsHead(ctx context.Context, q *waiting.Queue, w *waiting.Waiter, last waitAttempt) Decision {
	l := c.limit
	var timer *time.Timer // created at the first denial, because many heads pass without one
	for {
		if last.at == 0 {
			if err := ctx.Err(); err != nil {
				return c.failed(err)
			}
			if l.waits.Err() != nil {
				return c.failed(ErrClosed)
			}
			last.at = l.e.Now()
			c.begin(ctx, &last)
			if last.pending != nil {
				last.decision = l.Finish(ctx, last.pending)
			}
			if last.conclude() {
				return last.decision
			}
		}
		if last.misses(w.Deadline) {
			return last.decision
		}
		q.HeadDenied(max(1, last.earliest()-l.e.denialSlack()), last.byTokens())
		interval := min(max(last.decision.RetryAfter, minRetryInterval), maxRetryInterval)
		if timer == nil {
			timer = time.NewTimer(interval)
		} else {
			timer.Reset(interval)
		}
		select {
		case <-timer.C:
		case <-l.waits.Done():
		case <-w.Wake:
			timer.Reset(minRetryInterval) // frequent wake-ups must not make the loop spin
			select {
			case <-timer.C:
			case <-ctx.Done():
			}
		case <-ctx.Done():
			last.decision.Err = ctx.Err()
			return last.decision
		}
		last = waitAttempt{}
	}
}

// denialSlack returns the most by which a denial may overstate the wait, in ns. A standalone node is exact. In a
// cluster, a node caches a denial for up to one tick, and the denial may already be that old.
func (e *Engine) denialSlack() int64 {
	if e.alone() {
		return 0
	}
	return 2 * int64(e.cfg.Tick)
}

// conclude reports whether the decision ends the wait. It sets the error of a denial that no wait can cure.
func (a *waitAttempt) conclude() bool {
	d := &a.decision
	switch {
	case d.OK:
	case d.Err != nil && !errors.Is(d.Err, ErrUnavailable): // an owner may respond to the next attempt
	case d.RetryAfter != bucket.Never || !a.byTokens():
		return false
	case d.Mode == spec.Split && !d.Blocked:
		d.Err = ErrAboveShare
	default:
		d.Err = ErrImpossible
	}
	return true
}

// misses reports whether a denied request cannot pass by the deadline, and then sets its error.
func (a *waitAttempt) misses(deadline int64) bool {
	if a.earliest() <= deadline {
		return false
	}
	a.decision.Err = &deadlineError{a.decision.RetryAfter, time.Duration(max(0, deadline-a.at))}
	return true
}

// byTokens reports whether a denial comes from the key's balance. A denial by fallback may end at any time.
func (a *waitAttempt) byTokens() bool {
	return a.decision.Source == SourceLocal || a.decision.Source == SourceOwner
}

// earliest returns the earliest time at which a denied request can pass.
func (a *waitAttempt) earliest() int64 {
	if !a.byTokens() {
		return a.at
	}
	return waiting.Add(a.at, int64(a.decision.RetryAfter))
}

// deadlineError is ErrDeadline with numbers. Its text is formatted on demand, so a flood of such errors is cheap.
type deadlineError struct{ needs, left time.Duration }

func (e *deadlineError) Error() string {
	return fmt.Sprintf("%v: it needs at least %v, but only %v remain", ErrDeadline, e.needs, e.left)
}

func (e *deadlineError) Unwrap() error { return ErrDeadline }
