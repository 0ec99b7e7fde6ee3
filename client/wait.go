package client

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/jatah-io/jatah/internal/lib/chans"
)

// Wait is like Take, but blocks until the request passes. The waiters of one Client with the same key, plan and quota
// pass in order, and only the first of them calls a node. So they pass at most once per round trip.
//
// Under a bucket with one rate, the first waiter books tokens up to a minute ahead and sleeps for their Delay. If it
// gives up, the next waiter inherits the booking, so the key keeps its rate. After a denial, as under a window or a
// parent, Wait retries after RetryAfter plus a random backoff. It polls a blocked key every five seconds.
//
// Wait keeps trying until ctx ends while the key's owner is unavailable, and while nodes are frozen, are overloaded or
// close its connection. An attempt whose response was lost may have spent its tokens as well. If every address refuses
// the connection, Wait fails as Take does.
//
// The Decision is either OK or has an Err. The first waiter fails at once with ErrDeadline if it cannot pass before
// its deadline, and with ErrImpossible if waiting cannot help. A booking is final, so its tokens stay spent if ctx ends
// and nobody inherits it.
func (l *Limiter) Wait(ctx context.Context, key Key, cost int64) Decision {
	w := l.c.waits.join(ctx, string(l.object(key).text("route", l.route)))
	defer w.leave()
	if !chans.Receive(ctx, w.first) {
		return Decision{Err: ctx.Err()}
	}
	for n := 0; ; n++ {
		d, a := w.pass(ctx, Request{l, key, cost})
		if d.OK || isUnreachable(d.Err) {
			return d
		}
		if d.Err = l.c.awaitRetry(ctx, &d, &a, n); d.Err != nil {
			return d
		}
	}
}

// awaitRetry sleeps after attempt n of a wait has ended with a denial or an error. Its own error ends the wait.
func (c *Client) awaitRetry(ctx context.Context, d *Decision, a *attempt, n int) error {
	after, cause := d.RetryAfter, cmp.Or(d.Err, errDenied)
	switch {
	case isNoOwner(d.Err) && !errors.Is(d.Err, ErrDeadline): // even if the call has failed with ErrPaused
		after = max(a.after, time.Second)
	case d.Err != nil && (a.outcome == done || isTLSMismatch(d.Err)):
		return d.Err
	case d.Err != nil:
		after = max(min(a.after, c.retry.MaxRetryAfter), time.Millisecond) // at 0, it would spin just before a deadline
	case d.permanent():
		return fmt.Errorf("%w: %s", ErrImpossible, d.Reason)
	case after == Never: // a fallback denies until the owner responds
		after = 0
	case d.Blocked && endsInTime(ctx, after):
		after = min(after, blockedPause)
	}
	if err := ctx.Err(); err != nil {
		return errorf("%w; the last attempt: %w", err, cause)
	}
	return c.retry.pause(ctx, after, n, cause)
}

// isUnreachable reports whether an address has refused the connection or does not exist. A timeout proves neither,
// because a frozen node accepts no connection once its backlog is full.
func isUnreachable(err error) bool {
	failure, _ := errors.AsType[net.Error](err)
	return isDialError(err) && !failure.Timeout()
}

var errDenied = errors.New("client: denied")

// endsInTime reports whether a wait ends before the deadline of ctx.
func endsInTime(ctx context.Context, wait time.Duration) bool {
	end, ends := ctx.Deadline()
	return !ends || wait < time.Until(end)
}

// maxWaitQueues is the number of queues beyond which an empty one is dropped even if it has a booking to pass on.
const maxWaitQueues = 10_000

// waitQueues holds a FIFO for each key that has waiters. The zero value is ready to use.
//
// If every waiter booked, those who give up would leave the key in debt. Under overload that debt grows until nobody
// passes any more. So each queue has at most one booking, which stays when its waiter leaves.
type waitQueues struct {
	mu     sync.Mutex
	queues map[string]*waitQueue
}

type waitQueue struct {
	id      string
	waiters list.List // of *waiter; guarded by the lock
	booking *booking  // nil for none; belongs to the first waiter, or to the lock if there is none
}

// A waiter is one call of Wait.
type waiter struct {
	all      *waitQueues
	queue    *waitQueue
	place    *list.Element
	deadline time.Time     // zero for none
	first    chan struct{} // closed when it is at the front
}

// A booking is a take that accepts a Delay.
type booking struct {
	cost     int64
	answered chan struct{} // closed when the fields below are set
	decision Decision
	last     attempt
	due      time.Time // when the Delay ends
}

// join appends a waiter to a queue. The waiter must leave it.
func (qs *waitQueues) join(ctx context.Context, id string) *waiter {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if qs.queues == nil {
		qs.queues = make(map[string]*waitQueue)
	}
	q := qs.queues[id]
	if q == nil {
		q = &waitQueue{id: id}
		qs.queues[id] = q
	}
	w := &waiter{all: qs, queue: q, first: make(chan struct{})}
	w.deadline, _ = ctx.Deadline()
	w.place = q.waiters.PushBack(w)
	if q.waiters.Len() == 1 {
		close(w.first)
	}
	return w
}

// leave removes the waiter, and wakes the next one.
func (w *waiter) leave() {
	qs, q := w.all, w.queue
	qs.mu.Lock()
	defer qs.mu.Unlock()
	wasFirst := q.waiters.Front() == w.place
	q.waiters.Remove(w.place)
	if next := q.waiters.Front(); wasFirst && next != nil {
		close(next.Value.(*waiter).first)
	}
	qs.dropIfUnused(q)
}

// dropIfUnused removes a queue without waiters, unless a new waiter could still inherit its booking. The caller holds
// the lock.
func (qs *waitQueues) dropIfUnused(q *waitQueue) {
	if q.waiters.Len() > 0 || qs.queues[q.id] != q {
		return
	}
	if q.booking == nil || q.booking.over() || len(qs.queues) > maxWaitQueues {
		delete(qs.queues, q.id)
	}
}

// over reports whether the booking has failed, or its Delay has passed.
func (b *booking) over() bool { return chans.Closed(b.answered) && !time.Now().Before(b.due) }

// pass gets a decision for the first waiter, and sleeps for its Delay. It also returns the last attempt of the waiter's
// own booking, or the zero value, whose outcome is final.
func (w *waiter) pass(ctx context.Context, r Request) (Decision, attempt) {
	if left := w.queue.booking; left != nil {
		// A booking that is too small is waited out as well, so that the key's debt never grows.
		d, gaveUp := w.await(ctx)
		cheaper := 0 < r.Cost && r.Cost < left.cost
		inherited := d.OK && (r.Cost == left.cost || cheaper)
		if gaveUp || inherited {
			return d, attempt{}
		}
	}
	if err := ctx.Err(); err != nil {
		return Decision{Err: err}, attempt{}
	}
	w.book(ctx, r)
	own := w.queue.booking
	if d, gaveUp := w.await(ctx); gaveUp {
		return d, attempt{}
	}
	return own.decision, own.last
}

// await waits until the queue's booking is due, and consumes it. If the waiter gives up, the booking stays.
func (w *waiter) await(ctx context.Context) (d Decision, gaveUp bool) {
	b := w.queue.booking
	if !chans.Receive(ctx, b.answered) {
		return Decision{Err: ctx.Err()}, true
	}
	d = b.decision
	if delay := time.Until(b.due); d.OK {
		if endsInTime(ctx, delay) {
			d.Err = chans.SleepContext(ctx, delay)
		} else {
			d.RetryAfter, d.Err = max(0, delay), deadlineError(delay, time.Until(w.deadline), errDenied)
		}
		if d.Err != nil {
			d.OK = false
			return d, true
		}
	}
	w.queue.booking = nil
	return d, false
}

// book starts a booking. It runs in the background, so that its result is not lost if the waiter gives up meanwhile.
func (w *waiter) book(ctx context.Context, r Request) {
	c, qs, q := r.Limiter.c, w.all, w.queue
	k := decisionCall("/v1/take", r.object().number("max_wait_ms", w.maxWait().Milliseconds()))
	k.detached, k.attemptTimeout = true, c.timeout
	b := &booking{cost: r.Cost, answered: make(chan struct{})}
	q.booking = b
	go func() {
		defer close(b.answered)
		b.last = c.run(ctx, k)
		b.decision = b.last.decision(r.Key, nil)
		b.due = time.Now().Add(b.decision.Delay)
		time.AfterFunc(b.decision.Delay, func() {
			<-b.answered
			qs.mu.Lock()
			defer qs.mu.Unlock()
			qs.dropIfUnused(q)
		})
	}()
}

// maxWait returns the longest Delay that this waiter or the newest one can use. Under overload the first waiter is
// always about to give up, so with its own deadline alone, most bookings would be denied.
func (w *waiter) maxWait() time.Duration {
	w.all.mu.Lock()
	defer w.all.mu.Unlock()
	const most = time.Minute // that a node accepts
	newest := w.queue.waiters.Back().Value.(*waiter)
	if w.deadline.IsZero() || newest.deadline.IsZero() {
		return most
	}
	left := max(0, time.Until(w.deadline), time.Until(newest.deadline))
	return min(most, left/10*9) // a tenth is left for the round trip
}
