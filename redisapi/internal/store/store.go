// Package store runs transactions on the keys of the Redis port, at the owner of their slot.
//
// The engine keeps opaque records, and brings a request to their owner: see hybrid.Values.
// This package adds what Redis promises. Transactions of one slot run one after the other, they can be undone in part,
// and deleting a key also resets its CL.THROTTLE.
package store

import (
	"sync"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/redisapi/internal/keyspace"
	"github.com/jatah-io/jatah/ring"
)

// Program carries out a request, and appends the answer to reply.
// The engine may discard a run and repeat it later, so a Program must have no effect but through tx.
type Program func(tx keyspace.Tx, request, reply []byte) []byte

// Store runs a program on the keys that this node owns. It is safe for concurrent use.
type Store struct {
	values  *hybrid.Values
	program Program
	// A transaction holds the lock of its slot, but no lock of the engine. So a slow script stops no limit or backup.
	// If the values are not spread, all transactions have slot 0, and so one lock.
	slots [ring.Slots]sync.Mutex
}

// New returns a store. Pass its Handle to values.Serve.
func New(values *hybrid.Values, program Program) *Store {
	return &Store{values: values, program: program}
}

// Handle is a hybrid.Handler. It runs the program in one transaction.
func (s *Store) Handle(slot int, request, reply []byte) (answer []byte, committed bool) {
	s.slots[slot].Lock()
	defer s.slots[slot].Unlock()
	t := transactions.Get().(*tx)
	defer t.free()
	t.slot = keyspace.AnySlot
	if s.values.Spread() {
		t.slot = slot
	}
	s.values.Begin(&t.records, slot)
	answer = s.program(t, request, reply)
	return answer, t.commit()
}
