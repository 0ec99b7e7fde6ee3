// Package waiting has the queues of requests that wait for tokens.
//
// The requests for one key under one quota wait in arrival order, and only the head of the queue takes from the limit.
// A queue exists only while it has waiters. The package starts no goroutines, and all times are in nanoseconds on the
// clock of the [Limit]. The lock order is Queue.mu, Set.mu.
package waiting

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah/internal/lazymap"
)

// NoDeadline is the deadline of a request that has none.
const NoDeadline = math.MaxInt64

// Limit is the engine's side of a queue: one limit under one quota. Its values must be comparable.
type Limit interface {
	Now() int64
	Estimator(key string) Estimator
	// ParentEasedSince reports whether an ancestor has regained tokens or been redefined at or after the given time.
	ParentEasedSince(at int64) bool
}

// Set holds the queues of one limit, under all its quotas. The zero value is empty, and is safe for concurrent use.
type Set struct {
	mu    sync.Mutex                    // serializes writes to byKey
	byKey lazymap.Map[string, []*Queue] // one queue per quota; the slices are immutable
}

// Len returns the number of keys that have waiters.
func (s *Set) Len() int { return lazymap.Len(&s.byKey) }

// Find returns the queue of a key, or nil if nobody waits.
func (s *Set) Find(l Limit, key string) *Queue {
	queues, _ := lazymap.Load(&s.byKey, key)
	for _, q := range queues {
		if q.limit == l {
			return q
		}
	}
	return nil
}

// Wake makes the first waiters of a key retry now. Call it when the key has regained tokens.
func (s *Set) Wake(key string) {
	queues, _ := lazymap.Load(&s.byKey, key)
	for _, q := range queues {
		q.retry(false)
	}
}

// Redefined makes the head of each queue retry. Call it when the limit or its overrides have changed.
func (s *Set) Redefined() {
	for _, queues := range lazymap.All(&s.byKey) {
		for _, q := range queues {
			q.retry(true)
		}
	}
}

// Join appends a waiter to the queue of a key. It returns nil if the waiter cannot meet its deadline.
func (s *Set) Join(l Limit, key string, w *Waiter) (q *Queue, isHead bool) {
	q = s.lockQueue(l, key)
	defer q.mu.Unlock()
	if q.head == nil {
		q.push(w)
		return q, true
	}
	if q.hasEstimate && l.ParentEasedSince(q.deniedAt) {
		q.hasEstimate = false
		q.head.signal()
	}
	if !q.checkDeadline(w) {
		return nil, false
	}
	q.push(w)
	return q, false
}

// lockQueue returns the queue of a key with its mutex locked.
func (s *Set) lockQueue(l Limit, key string) *Queue {
	for {
		q := s.Find(l, key)
		if q == nil {
			q = s.create(l, key)
		}
		q.mu.Lock()
		if !q.deleted {
			return q
		}
		q.mu.Unlock() // the last waiter has deleted this queue meanwhile
	}
}

func (s *Set) create(l Limit, key string) *Queue {
	s.mu.Lock()
	defer s.mu.Unlock()
	if q := s.Find(l, key); q != nil {
		return q
	}
	q := &Queue{set: s, limit: l, key: key}
	queues, _ := lazymap.Load(&s.byKey, key)
	lazymap.Store(&s.byKey, key, append(slices.Clip(queues), q))
	return q
}

// delete removes an empty queue. The caller holds q.mu.
func (s *Set) delete(q *Queue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	q.deleted = true
	queues, _ := lazymap.Load(&s.byKey, q.key)
	if len(queues) == 1 {
		lazymap.Delete(&s.byKey, q.key)
		return
	}
	i := slices.Index(queues, q)
	lazymap.Store(&s.byKey, q.key, slices.Concat(queues[:i], queues[i+1:]))
}

// Queue holds the waiters of one key. The head wakes the next waiter when it leaves.
//
// The head's last denial gives the earliest time at which it can pass: headAt. The key must gain the costs of the other
// waiters after that time, so the queue can reject a waiter whose deadline is too early. Before the first denial, the
// queue accepts all waiters and checks them later.
type Queue struct {
	set   *Set
	limit Limit
	key   string

	mu         sync.Mutex
	deleted    bool // the queue is not in the map any more, so Join must look again
	head, tail *Waiter
	behind     uint64 // the weights of all waiters but the head

	hasEstimate bool  // headAt and deniedAt are valid
	headAt      int64 // the earliest time at which the head can pass
	deniedAt    int64 // when the head was denied

	// These fields say when the deadlines of all waiters must be checked again.
	unchecked  bool  // a waiter has joined without an estimate, or the rate has changed
	expectedAt int64 // when the head was expected to pass; 0: unknown
	drift      int64 // the sum of all delays beyond expectedAt since the last check
}

// Waiter is one blocked request.
type Waiter struct {
	Cost     int64
	Deadline int64         // when its context ends, or NoDeadline
	Wake     chan struct{} // signals that the waiter is the head now, should retry, or is late

	// Late reports that the waiter cannot meet its deadline, and is not in the queue. It would have had to wait for
	// Needs. Read these fields only after Join has failed, or after a Wake that ends the wait behind the head.
	Late  bool
	Needs time.Duration

	prev, next *Waiter
	queued     bool
}

// maxWeight caps the cost that a waiter adds to Queue.behind, so the sum cannot overflow. Estimates of the wait stay
// lower bounds.
const maxWeight = 1 << 40

func (w *Waiter) weight() uint64 { return uint64(min(w.Cost, maxWeight)) }

func (w *Waiter) signal() {
	select {
	case w.Wake <- struct{}{}:
	default: // a signal is already pending
	}
}

// checkDeadline reports whether a new waiter can pass in time. Without an estimate, it leaves that to HeadDenied.
func (q *Queue) checkDeadline(w *Waiter) bool {
	if w.Deadline == NoDeadline {
		return true
	}
	if !q.hasEstimate {
		q.unchecked = true
		return true
	}
	at := q.limit.Estimator(q.key).earliest(q.headAt, q.head.weight(), q.behind+w.weight())
	if at > w.Deadline {
		w.Needs = time.Duration(max(0, at-q.limit.Now()))
		w.Late = true
	}
	return !w.Late
}

// push appends a waiter to the list.
func (q *Queue) push(w *Waiter) {
	w.Wake = make(chan struct{}, 1)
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
func (q *Queue) unlink(w *Waiter) {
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

// Leave takes a waiter out of the queue if it is still there. If it was the head, the next waiter wakes up.
func (q *Queue) Leave(w *Waiter) {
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
		q.set.delete(q)
		return
	}
	if q.hasEstimate {
		q.expectedAt = q.headAt
	}
	if q.expectedAt > 0 {
		q.expectedAt = q.limit.Estimator(q.key).earliest(q.expectedAt, w.weight(), q.head.weight())
	}
	q.hasEstimate = false
	q.head.signal()
}

// maxDrift is the delay, in ns, after which all deadlines are checked again.
const maxDrift = int64(100 * time.Microsecond)

// HeadDenied records the earliest time at which the head can pass, if the denial is reliable. It removes the waiters
// that will miss their deadline.
func (q *Queue) HeadDenied(headAt int64, reliable bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.hasEstimate = reliable
	if !reliable {
		q.expectedAt = 0
		return
	}
	if q.expectedAt > 0 && headAt > q.expectedAt {
		q.drift = Add(q.drift, headAt-q.expectedAt)
	}
	q.headAt = headAt
	q.expectedAt = headAt
	q.deniedAt = q.limit.Now()
	if q.unchecked || q.drift > maxDrift {
		q.removeLate()
	}
}

// removeLate checks the deadlines of all waiters behind the head.
func (q *Queue) removeLate() {
	e := q.limit.Estimator(q.key)
	q.unchecked = false
	q.drift = 0
	now := q.limit.Now()
	var behind uint64
	for w := q.head.next; w != nil; {
		next := w.next
		if at := e.earliest(q.headAt, q.head.weight(), behind+w.weight()); at > w.Deadline {
			w.Needs = time.Duration(max(0, at-now))
			w.Late = true
			q.unlink(w)
			w.signal()
		} else {
			behind += w.weight()
		}
		w = next
	}
}

// retry drops the estimate, and makes the head try again.
func (q *Queue) retry(limitChanged bool) {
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
