package bans

import (
	"container/heap"

	"github.com/jatah-io/jatah/internal/lib/clock"
)

// A ranking is a heap of the entries of a shard, in which the first is the next to be evicted.
//
// Time alone changes an entry's rank, when its ban ends or its history decays. So the order holds only until the first
// such moment. After that, the shard rebuilds the ranking before it evicts.
type ranking struct {
	slots      []slot
	validUntil clock.Instant
}

// A slot has a copy of its entry's rank, so that a comparison reads no entry. In a flood, few of them are in the cache.
type slot struct {
	rank  rank
	entry *rankedEntry
}

// A rankedEntry is an entry that knows its places in the shard.
type rankedEntry struct {
	banEntry
	key   banKey
	hash  uint64
	index int // in ranking.slots
}

// unranked is the index of a new entry.
const unranked = -1

// place adds an entry, or moves one that has changed.
func (r *ranking) place(entry *rankedEntry, now clock.Instant) {
	if entry.index == unranked {
		r.Push(entry)
	}
	r.update(&r.slots[entry.index], now)
	heap.Fix(r, entry.index)
}

func (r *ranking) update(s *slot, now clock.Instant) {
	s.rank = s.entry.rank(now)
	r.validUntil = min(r.validUntil, s.entry.changesAt(now))
}

func (r *ranking) remove(entry *rankedEntry) { heap.Remove(r, entry.index) }

// rebuild orders entries that have been aged until now.
func (r *ranking) rebuild(now clock.Instant) {
	r.validUntil = never
	for i := range r.slots {
		r.update(&r.slots[i], now)
	}
	heap.Init(r)
}

func (r *ranking) Len() int           { return len(r.slots) }
func (r *ranking) Less(i, j int) bool { return r.slots[i].rank.less(r.slots[j].rank) }

func (r *ranking) Swap(i, j int) {
	r.slots[i], r.slots[j] = r.slots[j], r.slots[i]
	r.slots[i].entry.index, r.slots[j].entry.index = i, j
}

func (r *ranking) Push(x any) {
	entry := x.(*rankedEntry)
	entry.index = len(r.slots)
	r.slots = append(r.slots, slot{entry: entry})
}

func (r *ranking) Pop() any {
	last := len(r.slots) - 1
	entry := r.slots[last].entry
	r.slots[last] = slot{}
	r.slots = r.slots[:last]
	return entry
}
