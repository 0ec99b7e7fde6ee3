// Package index is a hash table with lock-free reads, keyed by a 64-bit hash. A take uses it to find its local state.
//
// An index holds one value per hash and stores no keys. The caller must compare the key of the value that it gets, and
// cannot store a second key with the same hash. The package has no lock of its own: the caller serializes writers.
package index

import (
	"math/bits"
	"math/rand/v2"
	"sync/atomic"
)

// Index is a hash table with open addressing. The zero value is empty. It must not be copied. Get and Empty are safe to
// call at any time; calls of all other methods must be serialized.
type Index[T any] struct {
	table atomic.Pointer[table[T]] // nil while the index is empty
	live  int                      // values
	used  int                      // slots with a hash
}

// table has a fixed size. An index grows or shrinks by replacing it.
type table[T any] struct {
	slots []slot[T] // a power of two, at most two thirds of them used
	shift int       // 64 - log2(len(slots))
}

// slot is never reused for another hash, so a reader cannot get the value of the wrong one.
type slot[T any] struct {
	hash  atomic.Uint64 // with the lowest bit set; 0: the slot is free
	value atomic.Pointer[T]
}

// secret randomizes the slot of a hash, so that an attacker cannot choose keys that collide.
var secret = rand.Uint64() | 1

// find returns the slot of a hash, or the free slot where it would be inserted.
func (t *table[T]) find(hash uint64) (s *slot[T], found bool) {
	hash |= 1
	for i := hash * secret >> (t.shift & 63); ; i++ {
		s = &t.slots[i&uint64(len(t.slots)-1)]
		if h := s.hash.Load(); h == hash || h == 0 {
			return s, h == hash
		}
	}
}

// Get returns the value of a hash, or nil. It may return a value that is being replaced or deleted.
func (x *Index[T]) Get(hash uint64) *T {
	if t := x.table.Load(); t != nil {
		if s, found := t.find(hash); found {
			return s.value.Load()
		}
	}
	return nil
}

// Empty reports whether the index has no values.
func (x *Index[T]) Empty() bool { return x.table.Load() == nil }

// Put sets the value of a hash. v must not be nil.
func (x *Index[T]) Put(hash uint64, v *T) {
	if t := x.table.Load(); t == nil || 3*(x.used+1) > 2*len(t.slots) {
		x.rebuild()
	}
	s, found := x.table.Load().find(hash)
	if s.value.Swap(v) == nil {
		x.live++
	}
	if !found {
		s.hash.Store(hash | 1)
		x.used++
	}
}

// Delete removes the value of a hash.
func (x *Index[T]) Delete(hash uint64) {
	if x.Get(hash) == nil {
		return
	}
	t := x.table.Load()
	s, _ := t.find(hash)
	s.value.Store(nil)
	x.live--
	switch {
	case x.live == 0:
		x.table.Store(nil)
	case 16*x.live < len(t.slots):
		x.rebuild()
	}
}

// All yields the values in no particular order. The loop body may replace or delete the current one.
func (x *Index[T]) All(yield func(*T) bool) {
	t := x.table.Load()
	if t == nil {
		return
	}
	for i := range t.slots {
		if v := t.slots[i].value.Load(); v != nil && !yield(v) {
			return
		}
	}
}

// rebuild moves the values to a table that is at most half full.
func (x *Index[T]) rebuild() {
	size := max(2, 1+bits.Len(uint(x.live)))
	next := &table[T]{slots: make([]slot[T], 1<<size), shift: 64 - size}
	if old := x.table.Load(); old != nil {
		for i := range old.slots {
			if v := old.slots[i].value.Load(); v != nil {
				hash := old.slots[i].hash.Load()
				s, _ := next.find(hash)
				s.value.Store(v)
				s.hash.Store(hash)
			}
		}
	}
	x.used = x.live
	x.table.Store(next)
}
