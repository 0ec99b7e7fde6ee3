package credit

import (
	"math/bits"
	"sync/atomic"

	"github.com/jatah-io/jatah/internal/keytable"
)

// index finds entries by open addressing, without a lock. Entries are only added, under the lock of the book.
// To grow or to lose entries, a table gets a new index.
type index struct {
	slots []slot // a power of two, at most two thirds of them used
	used  int
}

type slot struct {
	entry atomic.Pointer[Entry]
	hash  keytable.Hash // written before entry
}

// Find returns the entry of a key, or nil.
func (t *Table) Find(key string) *Entry {
	if t.index.Load() == nil {
		return nil
	}
	return t.FindHashed(keytable.HashOf(key), key)
}

// FindHashed is Find for a caller that has the hash of the key.
func (t *Table) FindHashed(hash keytable.Hash, key string) *Entry {
	x := t.index.Load()
	if x == nil {
		return nil
	}
	for i := hash; ; i++ {
		s := x.slot(i)
		if e := s.entry.Load(); e == nil || s.hash == hash && e.Key == key {
			return e
		}
	}
}

func (x *index) slot(i keytable.Hash) *slot { return &x.slots[i&keytable.Hash(len(x.slots)-1)] }

func (x *index) add(hash keytable.Hash, e *Entry) {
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
	next := &index{slots: make([]slot, 2<<bits.Len(uint(x.used)))}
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
		x = new(index)
	}
	if 3*(x.used+1) > 2*len(x.slots) {
		x = x.rebuilt()
	}
	x.add(keytable.HashOf(e.Key), e)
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
