// Package store runs transactions on the keys of the Redis port, at their owner.
//
// The engine keeps opaque records, and brings a request to their owner: see kv.Values.
// This package adds what Redis promises. Transactions run one after the other, and can be undone in part.
package store

import (
	"bytes"
	"sync"

	"github.com/jatah-io/jatah/hybrid/kv"
	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
	"github.com/jatah-io/jatah/server/internal/redis/internal/resp"
)

// Program carries out a request, and appends the answer to reply.
// The engine may discard a run and retry it later, so a Program must have no effect but through tx.
type Program func(tx keyspace.Tx, request, reply []byte) []byte

// Store runs a program on the keys that this node owns. It is safe for concurrent use.
type Store struct {
	values  *kv.Values
	program Program
	noFlush bool
	// A transaction holds mu, but no lock of the engine. So a slow script stops no limit or backup.
	mu sync.Mutex
}

// New returns a store. Pass its Handle to values.Serve. noFlush forbids Tx.Flush.
func New(values *kv.Values, program Program, noFlush bool) *Store {
	return &Store{values: values, program: program, noFlush: noFlush}
}

// Handle is a kv.Handler. It runs the program in one transaction. After a flush it waits until that is safe.
func (s *Store) Handle(request, reply []byte) (answer []byte, committed bool) {
	t := transactions.Get().(*tx)
	defer t.free()
	t.noFlush = s.noFlush
	answer, committed = s.run(t, request, reply)
	if !committed {
		return nil, false
	}
	if safe := t.records.AwaitClear(); !safe {
		answer = inDoubt(answer, len(reply))
	}
	return answer, true
}

// inDoubt replaces each RESP reply in answer[from:] with an error.
func inDoubt(answer []byte, from int) []byte {
	w := resp.Writer{Buf: bytes.Clone(answer[:from])}
	for rest := answer[from:]; resp.ReplyLen(rest) > 0; rest = rest[resp.ReplyLen(rest):] {
		w.Error("CLUSTERDOWN A flush has not reached the backup or the state file. A crash may undo it.")
	}
	return w.Buf
}

func (s *Store) run(t *tx, request, reply []byte) (answer []byte, committed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.values.Begin(&t.records)
	answer = s.program(t, request, reply)
	return answer, t.commit()
}
