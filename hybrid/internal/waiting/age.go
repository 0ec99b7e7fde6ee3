package waiting

import (
	"cmp"
	"slices"
	"time"

	"github.com/jatah-io/jatah/internal/lib/chans"
	"github.com/jatah-io/jatah/internal/lib/clock"
)

// JoinByAge puts a waiter for a permit behind those that have waited at least as long. So the head may change while it
// talks to the owner, and must use no booking.
func (s *Set) JoinByAge(quota any, key string, w *Waiter, since clock.Instant) *Queue {
	q := s.lockQueue(quota, key)
	defer q.mu.Unlock()
	q.joins++
	w.Wake, w.since, w.ticket = make(chan struct{}, 1), since, q.joins
	q.tokens += w.weight()
	i := q.placeOf(w)
	if i == 0 {
		w.element = q.waiters.PushFront(w)
		q.wakeHead()
	} else {
		w.element = q.waiters.InsertAfter(w, q.byAge[i-1].element)
	}
	q.byAge = slices.Insert(q.byAge, i, w)
	return q
}

// placeOf returns how many waiters come before w.
func (q *Queue) placeOf(w *Waiter) int {
	i, _ := slices.BinarySearchFunc(q.byAge, w, func(a, b *Waiter) int {
		return cmp.Or(cmp.Compare(a.since, b.since), cmp.Compare(a.ticket, b.ticket))
	})
	return i
}

func (q *Queue) leaveByAge(w *Waiter) {
	if i := q.placeOf(w); i > 0 {
		q.byAge = slices.Delete(q.byAge, i, i+1)
	} else { // the usual case moves nobody
		q.byAge[0], q.byAge = nil, q.byAge[1:]
	}
}

// WakeFirst signals the first n waiters from JoinByAge.
func (q *Queue) WakeFirst(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, w := range q.byAge[:min(n, len(q.byAge))] {
		chans.Signal(w.Wake)
	}
}

// Ages returns for how long a waiter from JoinByAge and those behind it have waited, up to most of them.
func (q *Queue) Ages(w *Waiter, now clock.Instant, most int) []time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	ages := make([]time.Duration, 0, min(most, q.waiters.Len()))
	for e := w.element; e != nil && len(ages) < most; e = e.Next() {
		ages = append(ages, now.Sub(waiterOf(e).since))
	}
	return ages
}

// IsHead reports whether a waiter is the first.
func (q *Queue) IsHead(w *Waiter) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return w.element == q.waiters.Front()
}
