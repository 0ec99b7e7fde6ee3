package client

import (
	"hash/maphash"
	"time"
)

const (
	// maxTableEntries bounds each table of a middleware.
	maxTableEntries = 10_000
	// evictionSample is the number of entries that an eviction compares.
	evictionSample = 16
)

// A table is a bounded map whose entries expire. It stores hashes of its keys, because visitors choose their length.
// The zero value is ready to use. It is not safe for concurrent use.
type table[V any] struct {
	entries map[tableKey]tableEntry[V]
}

// A tableKey has 128 bits, under seeds that no visitor knows, so that no two texts share one.
type tableKey [2]uint64

var tableSeeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

func tableKeyOf(text []byte) tableKey {
	return tableKey{maphash.Bytes(tableSeeds[0], text), maphash.Bytes(tableSeeds[1], text)}
}

type tableEntry[V any] struct {
	value   V
	expires time.Time
}

// get returns the entry of a key, unless it has expired.
func (t *table[V]) get(key tableKey, now time.Time) (e tableEntry[V], ok bool) {
	e, ok = t.entries[key]
	return e, ok && now.Before(e.expires)
}

// last returns the value of a key, even if it has expired.
func (t *table[V]) last(key tableKey) (value V, ok bool) {
	e, ok := t.entries[key]
	return e.value, ok
}

func (t *table[V]) remove(key tableKey) { delete(t.entries, key) }

func (t *table[V]) put(key tableKey, value V, expires time.Time) {
	if t.entries == nil {
		t.entries = make(map[tableKey]tableEntry[V])
	}
	if _, ok := t.entries[key]; !ok && len(t.entries) == maxTableEntries {
		t.evict()
	}
	t.entries[key] = tableEntry[V]{value, expires}
}

// evict removes the entry that expires first among a sample, which is random because Go's map iteration is.
func (t *table[V]) evict() {
	var victim tableKey
	var earliest time.Time
	seen := 0
	for key, e := range t.entries {
		if seen == 0 || e.expires.Before(earliest) {
			victim, earliest = key, e.expires
		}
		if seen++; seen == evictionSample {
			break
		}
	}
	delete(t.entries, victim)
}
