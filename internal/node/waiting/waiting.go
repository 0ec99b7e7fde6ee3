// Package waiting has the queues behind jatah.Limiter.Wait.
//
// The requests of one key wait in the order of their arrival. Only the first one asks the limit. The package starts no
// goroutines.
package waiting

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/lazymap"
	"github.com/jatah-io/jatah/internal/node/errs"
)

const (
	// minPause is the shortest time between two tries for one key.
	minPause = 200 * time.Microsecond
	// maxPause is the longest. The news of a refund on another node may be lost.
	maxPause = hybrid.LongestPause
	// noDeadline is the deadline of a context that has none.
	noDeadline = math.MaxInt64
)

// Queues has a queue for each key with waiters, under one limit or one of its plans. It is safe for concurrent use.
type Queues struct {
	limit  *hybrid.Limit
	plan   bool          // limit is the handle of a plan
	now    func() int64  // the engine's clock, in ns
	slack  int64         // see New; in ns
	closed chan struct{} // closed by Close; plans share it with their limit
	byKey  lazymap.Map[string, *queue]
}

// New returns empty queues. now is the engine's clock. slack is the most by which a denial may overstate the wait.
// It is 0 exactly if the node runs alone.
func New(limit *hybrid.Limit, now func() int64, slack time.Duration) *Queues {
	return &Queues{limit: limit, now: now, slack: int64(slack), closed: make(chan struct{})}
}

// ForPlan returns empty queues for a plan of the limit. They take no new waiters once qs is closed.
func (qs *Queues) ForPlan(plan *hybrid.Limit) *Queues {
	return &Queues{limit: plan, plan: true, now: qs.now, slack: qs.slack, closed: qs.closed}
}

// Len returns the number of keys that have waiters.
func (qs *Queues) Len() int { return lazymap.Len(&qs.byKey) }

// Wake makes the first waiter of a key try again now. Call it when the key has got tokens back.
func (qs *Queues) Wake(key string) {
	if q, ok := lazymap.Load(&qs.byKey, key); ok {
		q.retry(false)
	}
}

// Redefined makes the head of each queue try again. Call it when the limit or its overrides have changed.
func (qs *Queues) Redefined() {
	for _, q := range lazymap.All(&qs.byKey) {
		q.retry(true)
	}
}

// Close ends all present and future waits with ErrClosed. Calls of Close for a limit and its plans must not overlap.
func (qs *Queues) Close() {
	if !qs.isClosed() {
		close(qs.closed)
	}
	for _, q := range lazymap.All(&qs.byKey) {
		q.close()
	}
}

func (qs *Queues) isClosed() bool {
	select {
	case <-qs.closed:
		return true
	default:
		return false
	}
}

// Sleep waits for the delay of an admitted request. It fails at once if the deadline of ctx comes earlier.
func (qs *Queues) Sleep(ctx context.Context, delay time.Duration) error {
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
	case <-qs.closed:
		return hybrid.ErrClosed
	}
}

// failed returns the decision of a request that ends with an error.
func (qs *Queues) failed(err error) hybrid.Decision {
	return hybrid.Decision{Mode: qs.limit.Current().Mode, Err: err}
}

// Admit blocks until the limit allows the request. jatah.Limiter.Wait lists the errors.
// If the request must be delayed under a parent, Admit writes its receipts to chain.
func (qs *Queues) Admit(ctx context.Context, key string, cost int64, chain *[]hybrid.Receipt) (hybrid.Decision, error) {
	if err := ctx.Err(); err != nil {
		return qs.failed(err), err
	}
	end, hasDeadline := ctx.Deadline()
	var first attempt
	if _, othersWait := lazymap.Load(&qs.byKey, key); othersWait {
		if err := qs.checkCost(key, cost); err != nil {
			return qs.failed(err), err
		}
		return qs.wait(ctx, key, cost, qs.deadline(end, hasDeadline), first, chain)
	}
	if hasDeadline { // without a deadline, the fast path need not read the clock
		first.at = qs.now()
	}
	first.decision, first.pending = qs.begin(ctx, key, cost, chain)
	if first.pending != nil {
		if !hasDeadline { // this is still before the owner's answer
			first.at = qs.now()
		}
		return qs.wait(ctx, key, cost, qs.deadline(end, hasDeadline), first, chain)
	}
	if final, err := outcome(first.decision); final {
		return first.decision, err
	}
	deadline := qs.deadline(end, hasDeadline)
	if !hasDeadline { // the time of the denial is unknown, so it must not be used to refuse other waiters
		first = attempt{}
	} else if first.earliest() > deadline {
		return first.decision, missedDeadline(first.decision, deadline-first.at)
	}
	return qs.wait(ctx, key, cost, deadline, first, chain)
}

// begin asks the limiter without waiting for another node.
func (qs *Queues) begin(ctx context.Context, key string, cost int64,
	chain *[]hybrid.Receipt) (d hybrid.Decision, p *hybrid.Pending) {
	p = qs.limit.Begin(ctx, &d, key, cost, hybrid.Plain)
	if p == nil || p.Chain() == nil {
		return d, p
	}
	d = qs.limit.Finish(ctx, p)
	if d.Delay > 0 {
		*chain = p.Chain().Receipts(0)
	}
	return d, nil
}

// deadline converts the result of Context.Deadline to the engine's clock. The result is never too early.
func (qs *Queues) deadline(end time.Time, hasDeadline bool) int64 {
	if !hasDeadline {
		return noDeadline
	}
	left := time.Until(end)
	return saturatingAdd(qs.now(), int64(left))
}

// attempt is one request to the limit: decided, or pending, or not made yet.
type attempt struct {
	at       int64 // the engine's clock before the attempt; 0: it was not made yet
	decision hybrid.Decision
	pending  *hybrid.Pending
}

// outcome says whether a decision ends the wait, and with which error.
func outcome(d hybrid.Decision) (final bool, err error) {
	switch {
	case d.Err != nil && !errors.Is(d.Err, hybrid.ErrUnavailable): // an owner may answer the next try
		return true, d.Err
	case d.OK:
		return true, nil
	case d.RetryAfter != bucket.Never || !byTokens(d):
		return false, nil
	case d.Mode == spec.Split && !d.Blocked:
		return true, errs.ErrAboveShare
	}
	return true, errs.ErrImpossible
}

// byTokens reports whether a denial comes from the key's tokens. A denial by fallback may end at any time.
func byTokens(d hybrid.Decision) bool {
	return d.Source == hybrid.SourceLocal || d.Source == hybrid.SourceOwner
}

// earliest returns the earliest time at which a denied request can pass.
func (a *attempt) earliest() int64 {
	if !byTokens(a.decision) {
		return a.at
	}
	return saturatingAdd(a.at, int64(a.decision.RetryAfter))
}

// checkCost returns an error for a request that can never pass.
func (qs *Queues) checkCost(key string, cost int64) error {
	if cost < 0 {
		return fmt.Errorf("%w: %d", errs.ErrNegativeCost, cost)
	}
	if qs.limit.NeverFits(key, cost) {
		return errs.ErrImpossible
	}
	return nil
}

// deadlineError is ErrDeadline with numbers. Its text is made on demand, so a flood of such errors is cheap.
type deadlineError struct{ needs, left time.Duration }

func (e *deadlineError) Error() string {
	return fmt.Sprintf("%v: it needs at least %v, but only %v remain", errs.ErrDeadline, e.needs, e.left)
}

func (e *deadlineError) Unwrap() error { return errs.ErrDeadline }

func missedDeadline(d hybrid.Decision, left int64) error {
	return &deadlineError{d.RetryAfter, time.Duration(max(0, left))}
}

// wait waits until the request is the head of the key's queue, and then until the limit allows it.
func (qs *Queues) wait(ctx context.Context, key string, cost, deadline int64, first attempt,
	chain *[]hybrid.Receipt) (hybrid.Decision, error) {
	w := &waiter{cost: cost, deadline: deadline}
	q, isHead, err := qs.join(key, w)
	if err != nil {
		return qs.refused(w, err)
	}
	defer q.leave(w)
	if first.pending != nil { // this attempt began before the others came, so it may pass first
		first.decision = qs.limit.Finish(ctx, first.pending)
		if final, err := outcome(first.decision); final {
			return first.decision, err
		}
	}
	if !isHead {
		select {
		case <-w.wake:
		case <-ctx.Done():
			return qs.failed(ctx.Err()), ctx.Err()
		}
		if err := q.removalCause(w); err != nil {
			return qs.refused(w, err)
		}
		first = attempt{} // the first attempt is out of date
	}
	return qs.retryAsHead(ctx, q, w, first, chain)
}

// refused describes a request that the queue has refused or removed.
func (qs *Queues) refused(w *waiter, err error) (hybrid.Decision, error) {
	d := qs.failed(err)
	if w.needs > 0 {
		d.RetryAfter = w.needs
		err = missedDeadline(d, w.deadline-qs.now())
	}
	return d, err
}

// retryAsHead repeats the head's request until it passes or gives up. last is a denial, or the zero attempt.
func (qs *Queues) retryAsHead(ctx context.Context, q *queue, w *waiter, last attempt,
	chain *[]hybrid.Receipt) (hybrid.Decision, error) {
	var timer *time.Timer // made at the first pause, because many heads pass without one
	defer func() {
		if timer != nil {
			timer.Stop()
		}
	}()
	for {
		if last.at == 0 {
			if err := ctx.Err(); err != nil {
				return qs.failed(err), err
			}
			last = qs.try(ctx, q.key, w.cost, chain)
			if final, err := outcome(last.decision); final {
				return last.decision, err
			}
		}
		if last.earliest() > w.deadline {
			return last.decision, missedDeadline(last.decision, w.deadline-last.at)
		}
		q.headDenied(w, qs.newEstimator(q.key), max(1, last.earliest()-qs.slack), byTokens(last.decision))
		pause := min(max(last.decision.RetryAfter, minPause), maxPause)
		if timer == nil {
			timer = time.NewTimer(pause)
		} else {
			timer.Reset(pause)
		}
		select {
		case <-timer.C:
		case <-w.wake:
			if err := q.removalCause(w); err != nil {
				return qs.refused(w, err)
			}
			timer.Reset(minPause) // frequent wake-ups must not make the loop spin
			select {
			case <-timer.C:
			case <-ctx.Done():
			}
		case <-ctx.Done():
			return last.decision, ctx.Err()
		}
		last = attempt{}
	}
}

// try asks the limit once, and waits for the decision.
func (qs *Queues) try(ctx context.Context, key string, cost int64, chain *[]hybrid.Receipt) attempt {
	at := qs.now()
	d, pending := qs.begin(ctx, key, cost, chain)
	if pending != nil {
		d = qs.limit.Finish(ctx, pending)
	}
	return attempt{at: at, decision: d}
}
