// Package keyspacetest has a simple keyspace.Tx for tests: a map with a clock that the test sets.
package keyspacetest

import (
	"bytes"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/server/internal/redis/internal/keyspace"
)

// Tx is a transaction that never ends. The zero value is empty and ready.
// A Tx is not safe for concurrent use.
type Tx struct {
	Time int64 // Unix time in ns
	Full bool  // Set rejects a key that is new or grows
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
	if tx.expired(v) {
		return keyspace.Value{}, false
	}
	tx.work += len(v.Data)
	return v, found
}

func (tx *Tx) expired(v keyspace.Value) bool { return v.Expires != 0 && v.Expires < tx.Time/1e6 }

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

// keysOf yields the keys of a database that have not expired, each with its name in Values.
func (tx *Tx) keysOf(db int) iter.Seq2[string, string] {
	return func(yield func(key, name string) bool) {
		for _, name := range slices.Sorted(maps.Keys(tx.Values)) {
			key, in := name, 0
			if len(name) > 1 && name[0] == 0 {
				key, in = name[2:], int(name[1])
			}
			if strings.HasPrefix(key, partPrefix) {
				continue
			}
			if in == db && !tx.expired(tx.Values[name]) && !yield(key, name) {
				return
			}
		}
	}
}

// Scan visits all keys at once.
func (tx *Tx) Scan(_ uint64, _ int, visit func(key string, kind byte)) uint64 {
	for key, name := range tx.keysOf(tx.db) {
		visit(key, tx.Values[name].Kind)
	}
	return 0
}

// Size counts the keys of the database.
func (tx *Tx) Size() int { return len(maps.Collect(tx.keysOf(tx.db))) }

// Flush removes all keys of a database.
func (tx *Tx) Flush(db int) bool {
	for _, name := range tx.keysOf(db) {
		tx.undo = append(tx.undo, change{name, tx.Values[name], true})
		delete(tx.Values, name)
	}
	return true
}

// partKey names a part in Values. Parts stay there when their head is gone.
func partKey(key string, part keyspace.Part) string { return fmt.Sprint(partPrefix, part, key) }

const partPrefix = "\x01part "

// GetPart returns the data of a part.
func (tx *Tx) GetPart(key string, part keyspace.Part) []byte {
	v, _ := tx.Get(partKey(key, part))
	return v.Data
}

// SetPart stores a copy of the data, or deletes the part.
func (tx *Tx) SetPart(key string, part keyspace.Part, data []byte) bool {
	if len(data) == 0 {
		tx.Delete(partKey(key, part))
		return true
	}
	return tx.Set(partKey(key, part), keyspace.Value{Data: data})
}

// DropSavepoints frees the memory of all savepoints.
func (tx *Tx) DropSavepoints() { tx.undo = nil }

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
