package keytable

import "hash/maphash"

// seed is the same for all tables of a process, so that a take hashes its key only once.
var seed = maphash.MakeSeed()

// Hash is the hash of a key or a table name. Its seed is random, so clients cannot choose keys that collide.
type Hash uint64

// HashOf hashes a key or a table's name.
func HashOf(s string) Hash { return Hash(maphash.String(seed, s)) }

// In returns the hash of the record that the key with the hash h has in a table.
func (h Hash) In(table Hash) uint64 { return uint64(h + 3*table) }

// RecordHash returns the hash of a key's record in a table.
func RecordHash(table, key string) uint64 { return HashOf(key).In(HashOf(table)) }
