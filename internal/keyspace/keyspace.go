// Package keyspace is what the Redis port and the engine share: values, slots and transactions.
//
// The engine keeps values at the owners of their keys. The port brings the commands, as a Program.
package keyspace

import "time"

const (
	// MaxKey is the longest key, in bytes.
	MaxKey = 1024
	// MaxValue is the longest Value.Data, in bytes.
	MaxValue = 512 << 10
	// MaxMessage bounds a request to a Program, and its reply, in bytes.
	MaxMessage = 2 << 20
	// MaxIdle is how long a key without an expiry lives after its last change. A monthly quota fits in.
	MaxIdle = 35 * 24 * time.Hour
)

// Value is what a key holds.
type Value struct {
	Kind    byte // String, or a number below 64 that the Program chooses
	Data    []byte
	Expires int64 // Unix time in ms, after which the key is gone; 0: no expiry
}

// String is the Kind of a value whose Data is the string itself. A counter is a string of decimal digits.
const String = 0

// Increment adds N > 0 to a counter, unless the sum would be above Bound. A new counter expires after Window.
type Increment struct {
	Key      string
	N, Bound int64
	Window   time.Duration
}

// Tx is a transaction on the keys of one slot, at their owner. The Program must name no key of another slot.
// Tx copies the keys and the data that it keeps. It is not safe for concurrent use.
type Tx interface {
	// Slot is the slot of all keys.
	Slot() int
	// Now is the time of the transaction, in Unix ns. It stands still.
	Now() int64
	// Get returns a value that has not expired. Data is good until the transaction ends, and must not be changed.
	Get(key string) (v Value, found bool)
	// Set stores a value. It returns false, and changes nothing, if the key is new or grows and the memory is full.
	Set(key string, v Value) bool
	// Delete removes a key, and says whether it was there.
	Delete(key string) bool
	// AddBesideCredit decides an increment of a counter that nodes hold credit for, if that credit can stay out.
	// value is then an estimate. Without ok nothing has happened: use Get and Set, which call the credit back.
	AddBesideCredit(inc Increment) (value int64, added, ok bool)
	// Work adds up the sizes of the values that Get, Set and Delete have found, in bytes.
	// The time and the memory of a transaction grow with this sum, so the Program must bound it.
	Work() int
	// Savepoint names the present state, and Rollback undoes all changes since then.
	Savepoint() int
	Rollback(savepoint int)
}

// Program carries out a request, and appends the answer to reply. Programs of one slot run one after the other.
// The engine may discard a run and repeat it later, so a Program must have no effect but through tx.
type Program func(tx Tx, request, reply []byte) []byte
