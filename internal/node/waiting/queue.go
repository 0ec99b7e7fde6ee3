package waiting

import (
	"sync"
	"time"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lazymap"
	"github.com/jatah-io/jatah/internal/node/errs"
)

// queue holds the waiters of one key in the order of their arrival. It exists only while it has waiters. The head asks
// the limit, and wakes the next waiter when it leaves. All times are in ns, by the engine's clock.
//
// The head's last denial tells the earliest time at which it can pass: headAt. The key must gain the costs of the other
// waiters after that time. So the queue can refuse a waiter whose deadline is too early. Before the first denial, the
// queue accepts all waiters and checks them later.
type queue struct {
	queues *Queues
	key    string

	mu         sync.Mutex
	deleted    bool // the queue is not in the map any more, so join must look again
	head, tail *waiter
	behind     uint64 // the weights of all waiters but the head

	hasEstimate bool  // headAt and deniedAt are valid
	headAt      int64 // the earliest time at which the head can pass
	deniedAt    int64 // when the head was denied

	// These fields say when the deadlines of all waiters must be checked again.
	unchecked  bool  // a waiter has joined without an estimate, or the rate has changed
	expectedAt int64 // when the head was expected to pass; 0: unknown
	drift      int64 // the sum of all delays beyond expectedAt since the last check
}

// waiter is one blocked call of Admit.
type waiter struct {
	cost       int64
	deadline   int64         // when its context ends, or noDeadline
	wake       chan struct{} // capacity 1; the waiter is the head now, should try again, or was removed
	prev, next *waiter
	queued     bool
	err        error         // why the waiter was removed
	needs      time.Duration // with ErrDeadline: how long it would have had to wait
}

// maxWeight caps the cost that a waiter adds to queue.behind, so the sum cannot overflow. Estimates of the wait stay
// lower bounds.
const maxWeight = 1 << 40

func (w *waiter) weight() uint64 { return uint64(min(w.cost, maxWeight)) }

func (w *waiter) signal() {
	select {
	case w.wake <- struct{}{}:
	default: // a signal is already pending
	}
}

// lockQueue returns the queue of a key with its mutex locked. It makes the queue if there is none.
func (qs *Queues) lockQueue(key string) *queue {
	for {
		q, ok := lazymap.Load(&qs.byKey, key)
		if !ok {
			q, _ = lazymap.LoadOrStore(&qs.byKey, key, &queue{queues: qs, key: key})
		}
		q.mu.Lock()
		if !q.deleted {
			return q
		}
		q.mu.Unlock() // the last waiter has deleted this queue meanwhile
	}
}

// join appends a waiter to the key's queue. It fails if the deadline cannot be met, or after Close.
func (qs *Queues) join(key string, w *waiter) (q *queue, isHead bool, err error) {
	q = qs.lockQueue(key)
	defer q.mu.Unlock()
	if qs.isClosed() { // the queue is in the map now, so either Close finds it or this check sees Close
		q.deleteIfEmpty()
		return q, false, hybrid.ErrClosed
	}
	if q.head == nil {
		q.push(w)
		return q, true, nil
	}
	if q.hasEstimate && qs.limit.ParentEasedSince(q.deniedAt) {
		q.hasEstimate = false
		q.head.signal()
	}
	if err := q.checkDeadline(w); err != nil {
		return q, false, err
	}
	q.push(w)
	return q, false, nil
}

// checkDeadline refuses a new waiter that cannot pass in time. Without an estimate, it leaves that to headDenied.
func (q *queue) checkDeadline(w *waiter) error {
	if w.deadline == noDeadline {
		return nil
	}
	if !q.hasEstimate {
		q.unchecked = true
		return nil
	}
	at := q.queues.newEstimator(q.key).earliest(q.headAt, q.head.weight(), q.behind+w.weight())
	if at > w.deadline {
		w.needs = time.Duration(max(0, at-q.queues.now()))
		return errs.ErrDeadline
	}
	return nil
}

// push appends a waiter to the list.
func (q *queue) push(w *waiter) {
	w.wake = make(chan struct{}, 1)
	w.queued = true
	w.prev = q.tail
	if q.tail == nil {
		q.head = w
	} else {
		q.tail.next = w
		q.behind += w.weight()
	}
	q.tail = w
}

// unlink takes a waiter out of the list.
func (q *queue) unlink(w *waiter) {
	if w.next == nil {
		q.tail = w.prev
	} else {
		w.next.prev = w.prev
	}
	if w != q.head {
		w.prev.next = w.next
		q.behind -= w.weight()
	} else {
		q.head = w.next
		if q.head != nil {
			q.behind -= q.head.weight()
		}
	}
	w.prev, w.next = nil, nil
	w.queued = false
}

// remove takes a waiter out of the list, and wakes it with an error.
func (q *queue) remove(w *waiter, cause error) {
	q.unlink(w)
	w.err = cause
	w.signal()
}

// leave takes a waiter out of the queue if it is still there. If it was the head, the next waiter wakes up.
func (q *queue) leave(w *waiter) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !w.queued {
		return
	}
	wasHead := w == q.head
	q.unlink(w)
	if !wasHead {
		return
	}
	if q.head == nil {
		q.deleteIfEmpty()
		return
	}
	if q.hasEstimate {
		q.expectedAt = q.headAt
	}
	if q.expectedAt > 0 {
		q.expectedAt = q.queues.newEstimator(q.key).earliest(q.expectedAt, w.weight(), q.head.weight())
	}
	q.hasEstimate = false
	q.head.signal()
}

func (q *queue) deleteIfEmpty() {
	if q.head == nil {
		q.deleted = true
		lazymap.Delete(&q.queues.byKey, q.key)
	}
}

// maxDrift is the delay, in ns, after which all deadlines are checked again.
const maxDrift = int64(100 * time.Microsecond)

// headDenied records the earliest time at which the head can pass, if the denial is reliable. It removes the waiters
// that will miss their deadline.
func (q *queue) headDenied(head *waiter, e estimator, headAt int64, reliable bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.head != head {
		return
	}
	q.hasEstimate = reliable
	if !reliable {
		q.expectedAt = 0
		return
	}
	if q.expectedAt > 0 && headAt > q.expectedAt {
		q.drift = saturatingAdd(q.drift, headAt-q.expectedAt)
	}
	q.headAt = headAt
	q.expectedAt = headAt
	q.deniedAt = q.queues.now()
	if q.unchecked || q.drift > maxDrift {
		q.removeLate(e)
	}
}

// removeLate checks the deadlines of all waiters behind the head.
func (q *queue) removeLate(e estimator) {
	q.unchecked = false
	q.drift = 0
	now := q.queues.now()
	var behind uint64
	for w := q.head.next; w != nil; {
		next := w.next
		if at := e.earliest(q.headAt, q.head.weight(), behind+w.weight()); at > w.deadline {
			w.needs = time.Duration(max(0, at-now))
			q.remove(w, errs.ErrDeadline)
		} else {
			behind += w.weight()
		}
		w = next
	}
}

// removalCause returns why a waiter was removed, or nil.
func (q *queue) removalCause(w *waiter) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return w.err
}

// retry drops the estimate, and makes the head try again.
func (q *queue) retry(limitChanged bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.hasEstimate = false
	if limitChanged {
		q.unchecked = true
		q.expectedAt = 0
	}
	if q.head != nil {
		q.head.signal()
	}
}

// close ends all waits with ErrClosed.
func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.head != nil {
		q.remove(q.head, hybrid.ErrClosed)
	}
	q.deleteIfEmpty()
}
