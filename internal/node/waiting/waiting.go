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
	"github.com/jatah-io/jatah/internal/node/errs"
	"github.com/jatah-io/jatah/internal/node/lazymap"
)

const (
	// minPause is the shortest time between two tries for one key.
	minPause = 200 * time.Microsecond
	// maxPause is the longest. The news of a refund on another node may be lost.
	maxPause = hybrid.LongestPause
)

// Room has the queues of one limit, or of one of its plans. It is safe for concurrent use.
type Room struct {
	limit  *hybrid.Limit
	plan   bool                // limit is the handle of a plan
	now    func() int64        // the engine's clock, in ns
	slack  int64               // see New; in ns
	shut   chan struct{}       // closed by Close; plans share it with their limit
	queues lazymap.Map[*queue] // by key
}

// New returns an empty room. now is the engine's clock. slack is the most by which a denial may overstate the wait.
// It is 0 exactly if the node runs alone.
func New(limit *hybrid.Limit, now func() int64, slack time.Duration) *Room {
	return &Room{limit: limit, now: now, slack: int64(slack), shut: make(chan struct{})}
}

// ForPlan returns an empty room for a plan of r's limit. It takes no new waiters once r is closed.
func (r *Room) ForPlan(plan *hybrid.Limit) *Room {
	return &Room{limit: plan, plan: true, now: r.now, slack: r.slack, shut: r.shut}
}

// Len returns the number of keys that have waiters.
func (r *Room) Len() int { return r.queues.Made().Size() }

// Sleep waits for the delay of an admitted request. It fails at once if the deadline of ctx comes earlier.
func (r *Room) Sleep(ctx context.Context, delay time.Duration) error {
	if end, ends := ctx.Deadline(); ends && time.Until(end) < delay {
		return &tooLateError{delay, max(0, time.Until(end))}
	}
	t := time.NewTimer(delay)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-r.shut:
		return hybrid.ErrClosed
	}
}

func (r *Room) bad(err error) hybrid.Decision {
	return hybrid.Decision{Mode: r.limit.Current().Mode, Err: err}
}

// Admit blocks until the limit allows the request. jatah.Limiter.Wait lists the errors.
// If the request must be delayed under a parent, Admit writes its receipts to chain.
func (r *Room) Admit(ctx context.Context, key string, cost int64, chain *[]hybrid.Receipt) (hybrid.Decision, error) {
	if err := ctx.Err(); err != nil {
		return r.bad(err), err
	}
	end, ends := ctx.Deadline()
	var first try
	if _, busy := r.queues.Load(key); busy {
		if d, err := r.possible(key, cost); err != nil {
			return d, err
		}
		return r.queueUp(ctx, key, cost, r.until(end, ends), first, chain)
	}
	if ends { // without a deadline, the fast path need not read the clock
		first.at = r.now()
	}
	if first.d, first.pending = r.begin(ctx, key, cost, chain); first.pending != nil {
		if !ends { // this is still before the owner's answer
			first.at = r.now()
		}
		return r.queueUp(ctx, key, cost, r.until(end, ends), first, chain)
	}
	if final, err := verdict(first.d); final {
		return first.d, err
	}
	until := r.until(end, ends)
	if !ends { // the time of the denial is unknown, so it must not be used to refuse other waiters
		first = try{}
	} else if first.soonest() > until {
		return first.d, tooLate(first.d, until-first.at)
	}
	return r.queueUp(ctx, key, cost, until, first, chain)
}

// begin asks the limiter without waiting for another node.
func (r *Room) begin(ctx context.Context, key string, cost int64,
	chain *[]hybrid.Receipt) (d hybrid.Decision, p *hybrid.Pending) {
	p = r.limit.Begin(&d, key, cost, hybrid.Plain)
	if p == nil || !p.HasReceipts() {
		return d, p
	}
	d = r.limit.Finish(ctx, p)
	if d.Delay > 0 {
		*chain = p.Receipts()
	}
	return d, nil
}

// until converts a deadline to the engine's clock. The result is never too early.
func (r *Room) until(end time.Time, ends bool) int64 {
	if !ends {
		return math.MaxInt64
	}
	left := time.Until(end)
	return saturating(r.now(), int64(left))
}

// try is one request to the limiter: decided, or pending, or not made yet.
type try struct {
	at      int64 // the engine's clock before the try; 0: there was no try
	d       hybrid.Decision
	pending *hybrid.Pending
}

// verdict says whether a decision ends the wait, and with which error.
func verdict(d hybrid.Decision) (final bool, err error) {
	switch {
	case d.Err != nil && !errors.Is(d.Err, hybrid.ErrUndecided): // an owner may answer the next try
		return true, d.Err
	case d.OK:
		return true, nil
	case d.RetryAfter != bucket.Never || !sure(d):
		return false, nil
	case d.Mode == hybrid.Split:
		return true, errs.ErrAboveShare
	}
	return true, errs.ErrImpossible
}

// sure reports whether a denial comes from the key's tokens. A denial by fallback may end at any time.
func sure(d hybrid.Decision) bool {
	return d.Source == hybrid.SourceLocal || d.Source == hybrid.SourceOwner
}

// soonest returns the earliest time at which a denied request can pass.
func (t *try) soonest() int64 {
	if !sure(t.d) {
		return t.at
	}
	return saturating(t.at, int64(t.d.RetryAfter))
}

// possible returns an error for a request that can never pass.
func (r *Room) possible(key string, cost int64) (hybrid.Decision, error) {
	plan := r.limit.For(key)
	capacity := plan.Capacity()
	neverPasses := capacity == 0 || cost > capacity
	switch {
	case cost < 0:
		err := fmt.Errorf("%w: %d", errs.ErrNegativeCost, cost)
		return r.bad(err), err
	case neverPasses && !plan.Current().DryRun:
		return r.bad(errs.ErrImpossible), errs.ErrImpossible
	}
	return hybrid.Decision{}, nil
}

// tooLateError is ErrDeadline with numbers. Its text is made on demand, so a flood of such errors is cheap.
type tooLateError struct{ needs, left time.Duration }

func (e *tooLateError) Error() string {
	return fmt.Sprintf("%v: it needs at least %v, but only %v remain", errs.ErrDeadline, e.needs, e.left)
}

func (e *tooLateError) Unwrap() error { return errs.ErrDeadline }

func tooLate(d hybrid.Decision, left int64) error {
	return &tooLateError{d.RetryAfter, time.Duration(max(0, left))}
}

// queueUp waits until the request is the head of the key's queue, and then until the limit allows it.
func (r *Room) queueUp(ctx context.Context, key string, cost, until int64, first try,
	chain *[]hybrid.Receipt) (hybrid.Decision, error) {
	w := &waiter{cost: cost, until: until}
	q, leads, err := r.join(key, w)
	if err != nil {
		return r.refused(w, err)
	}
	if first.pending != nil { // this try began before the others came, so it may pass first
		first.d, first.pending = r.limit.Finish(ctx, first.pending), nil
		if final, err := verdict(first.d); final {
			q.leave(w)
			return first.d, err
		}
	}
	if !leads {
		select {
		case <-w.wake:
		case <-ctx.Done():
			q.leave(w)
			return r.bad(ctx.Err()), ctx.Err()
		}
		first = try{} // the first try is out of date
		if d, err := r.ended(q, w); err != nil {
			return d, err
		}
	}
	return r.lead(ctx, key, q, w, first, chain)
}

// ended returns an error if the waiter was removed from the queue.
func (r *Room) ended(q *queue, w *waiter) (hybrid.Decision, error) {
	if err := q.fate(w); err != nil {
		return r.refused(w, err)
	}
	return hybrid.Decision{}, nil
}

// refused describes a request that the queue has refused or removed.
func (r *Room) refused(w *waiter, err error) (hybrid.Decision, error) {
	d := r.bad(err)
	if w.late > 0 {
		d.RetryAfter = w.late
		err = tooLate(d, w.until-r.now())
	}
	return d, err
}

// lead repeats the head's request until it passes or gives up. Then the head leaves the queue.
func (r *Room) lead(ctx context.Context, key string, q *queue, w *waiter, t try,
	chain *[]hybrid.Receipt) (hybrid.Decision, error) {
	defer q.leave(w)
	var timer *time.Timer
	for {
		if t.at == 0 {
			if err := ctx.Err(); err != nil {
				return r.bad(err), err
			}
			t.at = r.now()
			if t.d, t.pending = r.begin(ctx, key, w.cost, chain); t.pending != nil {
				t.d = r.limit.Finish(ctx, t.pending)
			}
			if final, err := verdict(t.d); final {
				return t.d, err
			}
		}
		if t.soonest() > w.until {
			return t.d, tooLate(t.d, w.until-t.at)
		}
		q.denied(w, r.pace(), max(1, t.soonest()-r.slack), sure(t.d))
		pause := min(max(t.d.RetryAfter, minPause), maxPause)
		if timer == nil {
			timer = time.NewTimer(pause)
			defer timer.Stop()
		} else {
			timer.Reset(pause)
		}
		select {
		case <-timer.C:
		case <-w.wake:
			if d, err := r.ended(q, w); err != nil {
				return d, err
			}
			timer.Reset(minPause) // frequent wake-ups must not make the loop spin
			select {
			case <-timer.C:
			case <-ctx.Done():
			}
		case <-ctx.Done():
			return t.d, ctx.Err()
		}
		t = try{}
	}
}

func saturating(a, b int64) int64 {
	if b > math.MaxInt64-a {
		return math.MaxInt64
	}
	return a + b
}
