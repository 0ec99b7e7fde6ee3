package bans

import (
	"container/heap"

	"github.com/jatah-io/jatah/internal/lib/clock"
)

// A ranking is a heap of the entries of a shard, in which the first is the next to be evicted; see [banEntry.less].
//
// Time alone changes an entry's rank, when its ban ends or its history decays. So the order holds only until the first
// such moment. After that, the shard rebuilds the ranking before it evicts.
type ranking struct {
	entries    []*rankedEntry
	now        clock.Instant // the latest time that a caller has passed; callers read the clock before they lock
	validUntil clock.Instant
}

// A rankedEntry is an entry that knows its places in the shard.
type rankedEntry struct {
	banEntry
	key   banKey
	hash  uint64
	index int // in ranking.entries
}

// unranked is the index of a new entry.
const unranked = -1

// place adds an entry, or moves one that has changed.
func (r *ranking) place(entry *rankedEntry, now clock.Instant) {
	r.advance(now)
	r.validUntil = min(r.validUntil, entry.changesAt(now))
	if entry.index == unranked {
		heap.Push(r, entry)
	} else {
		heap.Fix(r, entry.index)
	}
}

func (r *ranking) remove(entry *rankedEntry) { heap.Remove(r, entry.index) }

// advance notes the time, and reports whether the order may be outdated.
func (r *ranking) advance(now clock.Instant) (outdated bool) {
	r.now = max(r.now, now)
	return r.now >= r.validUntil
}

// rebuild orders entries that have been aged until now.
func (r *ranking) rebuild(now clock.Instant) {
	heap.Init(r)
	r.validUntil = never
	for _, entry := range r.entries {
		r.validUntil = min(r.validUntil, entry.changesAt(now))
	}
}

func (r *ranking) Len() int           { return len(r.entries) }
func (r *ranking) Less(i, j int) bool { return r.entries[i].less(&r.entries[j].banEntry, r.now) }

func (r *ranking) Swap(i, j int) {
	a, b := r.entries[i], r.entries[j]
	r.entries[i], r.entries[j] = b, a
	a.index, b.index = j, i
}

func (r *ranking) Push(x any) {
	entry := x.(*rankedEntry)
	entry.index = len(r.entries)
	r.entries = append(r.entries, entry)
}

func (r *ranking) Pop() any {
	last := len(r.entries) - 1
	entry := r.entries[last]
	r.entries[last] = nil
	r.entries = r.entries[:last]
	return entry
}
