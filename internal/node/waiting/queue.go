package waiting

import (
	"math"
	"math/bits"
	"sync"
	"time"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node/errs"
)

// queue holds the waiters of one key in the order of their arrival. It exists only while it has waiters. The head asks
// the limit, and wakes the next waiter when it leaves.
//
// The head's last denial tells the earliest time at which it can pass: since. The key must gain the costs of the other
// waiters after that time. So the queue can refuse a waiter whose deadline is too early. Before the first denial, the
// queue accepts all waiters and checks them later.
type queue struct {
	of  *Room
	key string

	mu     sync.Mutex
	gone   bool // the queue was removed from the map, so join must look again
	head   *waiter
	tail   *waiter
	behind uint64 // weights of all but the head
	known  bool   // since is valid
	since  int64  // the engine's clock
	heard  int64  // when the head was denied
	// These fields say when the deadlines of all waiters must be checked again.
	blind bool  // a waiter joined unchecked, or the rate has changed
	due   int64 // when the head was expected to pass
	slip  int64 // the sum of all delays beyond due since the last check
}

// waiter is one blocked call of Admit.
type waiter struct {
	cost       int64
	until      int64         // when its context ends, by the engine's clock
	wake       chan struct{} // capacity 1; the waiter is the head now, should try again, or was removed
	prev, next *waiter
	in         bool
	err        error         // why the waiter was removed
	late       time.Duration // with ErrDeadline: how long it would have had to wait
}

// heaviest caps the cost that a waiter adds to queue.behind, so the sum cannot overflow. Estimates of the wait stay
// lower bounds.
const heaviest = 1 << 40

func (w *waiter) weight() uint64 { return uint64(min(w.cost, heaviest)) }

func (w *waiter) signal() {
	select {
	case w.wake <- struct{}{}:
	default: // a signal is already pending
	}
}

const tokenBucket = "token_bucket"

// pace has the settings of a limit that are needed to estimate a wait.
type pace struct {
	count, per uint64 // rate
	burst      uint64
	algorithm  string
}

func (r *Room) pace() pace {
	s := r.limit.Current()
	amountsVary := r.plan || len(s.Plans) > 0 || len(s.Overrides) > 0
	if amountsVary || len(s.Rates) > 1 || s.Parent != "" {
		return pace{} // no estimate is possible
	}
	return pace{uint64(s.Rate.Count), uint64(s.Rate.Per), uint64(s.Capacity()), s.Algorithm}
}

// soonest returns a lower bound for the time at which a waiter can pass. The head passes at since or later. behind is
// the cost of all waiters after the head, up to and including this one.
func (p pace) soonest(since int64, head, behind uint64) int64 {
	var part uint64 = 10 // how many tenths of the computed time are certain
	switch p.algorithm {
	case tokenBucket: // the bucket is empty when the head has passed, and refills at its rate
	case "sliding_window", "sliding_log", "fixed_window", "anchored_window": // a new window may let a burst pass
		if p.algorithm == "fixed_window" {
			part = 9 // calendar months are shorter than thirty days, and some days have 23 hours
		}
		if behind += head; behind <= p.burst {
			return since
		}
		behind -= p.burst
	default: // only the order is known
		return since
	}
	if p.count == 0 {
		return math.MaxInt64
	}
	hi, lo := bits.Mul64(behind, p.per)
	if hi >= p.count {
		return math.MaxInt64
	}
	ns, _ := bits.Div64(hi, lo, p.count)
	if ns >= math.MaxInt64 {
		return math.MaxInt64
	}
	ns -= ns / 10 * (10 - part)
	return max(since, saturating(since, int64(ns))-1) // since is rounded up to a whole nanosecond
}

// join appends a waiter to the key's queue. It fails if the deadline cannot be met, or the room is closed. leads says
// that the waiter is the head.
func (r *Room) join(key string, w *waiter) (q *queue, leads bool, err error) {
	for {
		if q, _ = r.queues.Load(key); q == nil {
			q, _ = r.queues.Made().LoadOrStore(key, &queue{of: r, key: key})
		}
		q.mu.Lock()
		if !q.gone {
			break
		}
		q.mu.Unlock() // the last waiter has removed this queue meanwhile
	}
	defer q.mu.Unlock()
	if r.isShut() { // the queue is in the map now, so either Close finds it or this check sees Close
		q.dropIfEmpty()
		return q, false, hybrid.ErrClosed
	}
	if q.head == nil {
		w.wake = make(chan struct{}, 1)
		q.head, q.tail, w.in = w, w, true
		return q, true, nil
	}
	if q.known && r.limit.ParentEasedSince(q.heard) {
		q.known = false
		q.head.signal()
	}
	if q.known && w.until < math.MaxInt64 {
		if at := r.pace().soonest(q.since, q.head.weight(), q.behind+w.weight()); at > w.until {
			w.late = time.Duration(max(0, at-r.now()))
			return q, false, errs.ErrDeadline
		}
	}
	q.blind = q.blind || !q.known && w.until < math.MaxInt64
	w.wake = make(chan struct{}, 1)
	w.prev, q.tail.next = q.tail, w
	q.tail, w.in = w, true
	q.behind += w.weight()
	return q, false, nil
}

// leave removes a waiter if it is still in the queue. If it was the head, the next waiter wakes up.
func (q *queue) leave(w *waiter) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !w.in {
		return
	}
	if w != q.head {
		q.unlink(w)
		return
	}
	next := w.next
	q.head, w.next, w.in = next, nil, false
	if next == nil {
		q.tail = nil
		q.dropIfEmpty()
		return
	}
	next.prev = nil
	q.behind -= next.weight()
	if q.known {
		q.due = q.since
	}
	if q.due > 0 {
		q.due = q.of.pace().soonest(q.due, w.weight(), next.weight())
	}
	q.known = false
	next.signal()
}

// unlink removes a waiter that is not the head.
func (q *queue) unlink(w *waiter) {
	w.prev.next = w.next
	if w.next != nil {
		w.next.prev = w.prev
	} else {
		q.tail = w.prev
	}
	q.behind -= w.weight()
	w.prev, w.next, w.in = nil, nil, false
}

func (q *queue) dropIfEmpty() {
	if q.head == nil {
		q.gone = true
		q.of.queues.Made().Delete(q.key)
	}
}

// slipOf is the delay, in ns, after which all deadlines are checked again.
const slipOf = int64(100 * time.Microsecond)

// denied records the earliest time at which the head can pass. It removes the waiters that will miss their deadline.
func (q *queue) denied(w *waiter, p pace, since int64, known bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.head != w {
		return
	}
	if q.known = known; !known {
		q.due = 0
		return
	}
	if q.due > 0 && since > q.due {
		q.slip = saturating(q.slip, since-q.due)
	}
	q.since, q.due, q.heard = since, since, q.of.now()
	if !q.blind && q.slip <= slipOf {
		return
	}
	q.blind, q.slip = false, 0
	behind := uint64(0)
	now := q.of.now()
	for x := w.next; x != nil; {
		next := x.next
		if at := p.soonest(since, w.weight(), behind+x.weight()); at > x.until {
			q.unlink(x)
			x.err, x.late = errs.ErrDeadline, time.Duration(max(0, at-now))
			x.signal()
		} else {
			behind += x.weight()
		}
		x = next
	}
}

// fate returns why a waiter was removed, or nil.
func (q *queue) fate(w *waiter) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return w.err
}

// Wake makes the first waiter of a key try again now. Call it when the key has got tokens back.
func (r *Room) Wake(key string) {
	if q, ok := r.queues.Load(key); ok {
		q.retry(false)
	}
}

// Redefined makes the head of each queue try again. Call it when the definition of the limit has changed.
func (r *Room) Redefined() {
	r.queues.Range(func(_ string, q *queue) bool {
		q.retry(true)
		return true
	})
}

func (q *queue) retry(blind bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.known = false
	if blind {
		q.blind, q.due = true, 0
	}
	if q.head != nil {
		q.head.signal()
	}
}

func (r *Room) isShut() bool {
	select {
	case <-r.shut:
		return true
	default:
		return false
	}
}

// Close ends all present and future waits with ErrClosed. Calls of Close on a room and its plans must not overlap.
func (r *Room) Close() {
	if !r.isShut() {
		close(r.shut)
	}
	r.queues.Range(func(_ string, q *queue) bool {
		q.mu.Lock()
		defer q.mu.Unlock()
		for x := q.head; x != nil; {
			next := x.next
			x.prev, x.next, x.in, x.err = nil, nil, false, hybrid.ErrClosed
			x.signal()
			x = next
		}
		q.head, q.tail, q.behind = nil, nil, 0
		q.dropIfEmpty()
		return true
	})
}
