package bans

import (
	"slices"
	"sort"
	"time"

	"github.com/jatah-io/jatah/internal/lib/clock"
)

const (
	// maxBatchBytes is enough for about 400 bans of addresses.
	maxBatchBytes = 32 << 10
	// maxQueueBytes is what the distributor can send before the offers are repeated.
	maxQueueBytes = maxBatchBytes * int(repeatAfter/sendInterval)
	// repeatAfter is how long a node waits for a batch with its ban before it offers the ban again.
	repeatAfter = 5 * time.Second
	// maxQueued is the time after which a queue gives up on a ban.
	maxQueued = 30 * time.Second
)

// queue holds the bans that wait to be sent, one for each key. When it is full, it drops those that end first.
type queue struct {
	send    func(batch)
	repeats bool // a ban stays in the queue after it was sent
	sending bool // a goroutine drains the queue

	sorted []*queued // the longest ban first
	byID   map[banID]*queued
	bytes  int
}

type queued struct {
	sharedBan  // as of added
	added, due clock.Instant
}

func (b *queued) until() clock.Instant { return later(b.added, b.Left) }

func (q *queue) add(now clock.Instant, ban *sharedBan) {
	b := &queued{sharedBan: *ban, added: now}
	if old := q.byID[b.ID]; old != nil {
		if old.until() >= b.until() {
			return
		}
		q.remove(old)
	}
	if q.byID == nil {
		q.byID = map[banID]*queued{}
	}
	at := sort.Search(len(q.sorted), func(i int) bool { return q.sorted[i].until() < b.until() })
	q.sorted = slices.Insert(q.sorted, at, b)
	q.byID[b.ID] = b
	q.bytes += b.size()
	for q.bytes > maxQueueBytes {
		q.remove(q.sorted[len(q.sorted)-1])
	}
}

func (q *queue) remove(b *queued) { q.removeIf(func(other *queued) bool { return other == b }) }

func (q *queue) removeIf(drop func(*queued) bool) {
	q.sorted = slices.DeleteFunc(q.sorted, func(b *queued) bool {
		if !drop(b) {
			return false
		}
		delete(q.byID, b.ID)
		q.bytes -= b.size()
		return true
	})
	if len(q.sorted) == 0 {
		q.sorted, q.byID = nil, nil // a map does not shrink
	}
}

// next returns the longest bans that are due and fit into a batch.
func (q *queue) next(now clock.Instant) (next []sharedBan) {
	q.removeIf(func(b *queued) bool { return now.Sub(b.added) >= min(b.Left, maxQueued) })
	room := maxBatchBytes
	for _, b := range q.sorted {
		if b.due <= now && b.size() <= room {
			room -= b.size()
			b.due = later(now, repeatAfter)
			next = append(next, b.after(now.Sub(b.added)))
		}
	}
	if !q.repeats {
		q.removeIf(func(b *queued) bool { return b.due > now })
	}
	return next
}
