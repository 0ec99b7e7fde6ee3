package credit

import (
	"hash/maphash"
	"math/bits"
	"sync/atomic"
)

// index finds entries by open addressing, without a lock. Entries are only added, under the lock of the book.
// To grow or to lose entries, a table gets a new index.
type index struct {
	seed  maphash.Seed
	slots []slot // a power of two, at most two thirds of them used
	used  int
}

type slot struct {
	entry atomic.Pointer[Entry]
	hash  uint64 // written before entry
}

// Find returns the entry of a key, or nil.
func (t *Table) Find(key string) *Entry {
	x := t.index.Load()
	if x == nil {
		return nil
	}
	hash := maphash.Comparable(x.seed, key)
	for i := hash; ; i++ {
		s := x.slot(i)
		if e := s.entry.Load(); e == nil || s.hash == hash && e.Key == key {
			return e
		}
	}
}

func (x *index) slot(i uint64) *slot { return &x.slots[i&uint64(len(x.slots)-1)] }

func (x *index) add(hash uint64, e *Entry) {
	i := hash
	for x.slot(i).entry.Load() != nil {
		i++
	}
	x.slot(i).hash = hash
	x.slot(i).entry.Store(e)
	x.used++
}

// rebuilt returns an index without the dropped entries, and with room for more.
func (x *index) rebuilt() *index {
	next := &index{seed: x.seed, slots: make([]slot, 2<<bits.Len(uint(x.used)))}
	for i := range x.slots {
		if e := x.slots[i].entry.Load(); e != nil && !e.dropped.Load() {
			next.add(x.slots[i].hash, e)
		}
	}
	return next
}

func (t *Table) add(e *Entry) {
	x := t.index.Load()
	if x == nil {
		x = &index{seed: maphash.MakeSeed()}
	}
	if 3*(x.used+1) > 2*len(x.slots) {
		x = x.rebuilt()
	}
	x.add(maphash.Comparable(x.seed, e.Key), e)
	t.index.Store(x)
}

// prune forgets the dropped entries.
func (t *Table) prune() {
	if x := t.index.Load(); x != nil {
		if x = x.rebuilt(); x.used == 0 {
			x = nil
		}
		t.index.Store(x)
	}
}
