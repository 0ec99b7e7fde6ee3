// Package keyspacetest has a simple keyspace.Tx for tests: a map with a clock that the test sets.
package keyspacetest

import (
	"bytes"
	"strings"
	"time"

	"github.com/jatah-io/jatah/redisapi/internal/keyspace"
)

// Tx is a transaction that never ends. It accepts keys of any slot. The zero value is empty and ready.
// A Tx is not safe for concurrent use.
type Tx struct {
	Time   int64 // Unix time in ns
	InSlot int   // the result of Slot
	Full   bool  // Set refuses a key that is new or grows
	// Values has all databases. Outside database 0, a key begins with a zero byte and a byte with the database.
	Values map[string]keyspace.Value

	db   int
	undo []change
	work int
}

// change remembers the state of a key before it was set or deleted.
type change struct {
	key   string
	value keyspace.Value
	found bool
}

// Advance moves the clock.
func (tx *Tx) Advance(d time.Duration) { tx.Time += int64(d) }

// Slot returns InSlot.
func (tx *Tx) Slot() int { return tx.InSlot }

// DB returns the selected database.
func (tx *Tx) DB() int { return tx.db }

// Select changes the database.
func (tx *Tx) Select(db int) { tx.db = db }

// name returns a copy of a key, as Values has it.
func (tx *Tx) name(key string) string {
	if tx.db == 0 {
		return strings.Clone(key)
	}
	return string([]byte{0, byte(tx.db)}) + key
}

// Now returns Time.
func (tx *Tx) Now() int64 { return tx.Time }

// Get returns a value that has not expired. As in Redis, a value still lives in the millisecond of its expiry.
func (tx *Tx) Get(key string) (keyspace.Value, bool) {
	v, found := tx.Values[tx.name(key)]
	if v.Expires != 0 && v.Expires < tx.Time/1e6 {
		return keyspace.Value{}, false
	}
	tx.work += len(v.Data)
	return v, found
}

// Work adds up the sizes of the values that were found.
func (tx *Tx) Work() int { return tx.work }

// Set stores a copy of the value.
func (tx *Tx) Set(key string, v keyspace.Value) bool {
	old, found := tx.Get(key)
	needsRoom := !found || len(v.Data) > len(old.Data)
	if tx.Full && needsRoom {
		return false
	}
	if tx.Values == nil {
		tx.Values = make(map[string]keyspace.Value)
	}
	key = tx.name(key)
	v.Data = bytes.Clone(v.Data)
	tx.undo = append(tx.undo, change{key, old, found})
	tx.Values[key] = v
	return true
}

// Delete removes a key, and says whether it was there.
func (tx *Tx) Delete(key string) bool {
	old, found := tx.Get(key)
	key = tx.name(key)
	tx.undo = append(tx.undo, change{key, old, found})
	delete(tx.Values, key)
	return found
}

// Savepoint names the present state.
func (tx *Tx) Savepoint() int { return len(tx.undo) }

// Rollback undoes all changes since the savepoint.
func (tx *Tx) Rollback(savepoint int) {
	for i := len(tx.undo) - 1; i >= savepoint; i-- {
		if c := tx.undo[i]; c.found {
			tx.Values[c.key] = c.value
		} else {
			delete(tx.Values, c.key)
		}
	}
	tx.undo = tx.undo[:savepoint]
}
