// Package keyspace is what commands and scripts see of the keys: values and transactions.
//
// Package store has the real transaction, and keyspacetest has one for tests.
package keyspace

const (
	// Databases is the number of databases. It is budget.Spaces.
	Databases = 16
	// MaxKey is the longest key, in bytes.
	MaxKey = 32 << 10
	// MaxValue is the longest Value.Data, in bytes.
	MaxValue = 512 << 10
	// MaxMessage bounds a request to an owner, and its reply, in bytes. It is kv.MaxCallBytes.
	MaxMessage = 2 << 20
)

// Value is what a key holds.
type Value struct {
	Kind    byte // String, or a number below 32 that package command chooses; see also HasParts
	Data    []byte
	Expires int64 // Unix time in ms, after which the key is gone; 0: no expiry
}

// HasParts is a flag in Value.Kind. It says that the value is the head of some parts, which hold its further data.
// The Data of a head begins with the generation of its parts, in 8 bytes of little-endian order.
const HasParts = 32

// Part names a part of a key's value. A part lives as long as the key has a head of that generation.
// Nobody needs to delete the parts of a key that expires, or that is deleted or overwritten.
type Part struct {
	Generation uint64
	Number     uint32
}

// String is the Kind of a value whose Data is the string itself. A counter is a string of decimal digits.
const String = 0

// Tx is a transaction on any keys, at their owner.
// Tx copies the keys and the data that it keeps. It is not safe for concurrent use.
type Tx interface {
	// DB is the database in which keys are looked up. A transaction begins in database 0.
	DB() int
	// Select changes the database. db is at least 0 and below Databases. Rollback does not undo Select.
	Select(db int)
	// Now is the time of the transaction, in Unix ns. It stands still.
	Now() int64
	// Get returns a value that has not expired. Data is good until the transaction ends, and must not be changed.
	Get(key string) (v Value, found bool)
	// Set stores a value. It returns false, and changes nothing, if the key is new or grows and the memory is full.
	Set(key string, v Value) bool
	// Delete removes a key, and says whether it was there.
	Delete(key string) bool
	// Scan visits some keys of the database, and returns the cursor for the next call. A scan begins and ends with 0.
	// It visits each key that exists all the time. count is a hint of how many keys are wanted.
	// visit may keep the key, and must not use the transaction.
	Scan(cursor uint64, count int, visit func(key string, kind byte)) (next uint64)
	// Size counts the keys of the database.
	Size() int
	// Flush removes all keys of a database. It returns false, and changes nothing, if flushes are forbidden.
	Flush(db int) bool
	// GetPart is Get for a part. The result is empty if the part is missing.
	GetPart(key string, part Part) []byte
	// SetPart is Set for a part. Without data it deletes the part.
	// The backup gets a new part before the other changes, unless the backup lags behind.
	SetPart(key string, part Part, data []byte) bool
	// Work adds up the sizes of the values that Get, Set, Delete and GetPart have found, in bytes.
	// Scan and Size add to it.
	// The time and the memory of a transaction grow with this sum, so the caller must bound it.
	Work() int
	// Savepoint names the present state, and Rollback undoes all changes since then.
	Savepoint() int
	Rollback(savepoint int)
}
