package kv

import (
	"cmp"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/ring"
)

// A scan goes through the partitions, and through each of them in the order of a hash of the keys. A cursor has the
// partition in its upper bits, and the hash in the lower ones.
// So it stays valid across a rebuild and a handoff. The store is not sorted by that hash, so each step reads a whole
// partition.

const (
	// cursorBits is the number of lower bits of a cursor.
	cursorBits = 32
	// A step takes at least minStep keys of a partition, and at least 1/maxSteps of them, which bounds a scan's work.
	minStep  = 64
	maxSteps = 32
	// A call of Scan ends when its keys have maxScanBytes, or when it has looked at maxScanRecords.
	maxScanBytes   = 512 << 10
	maxScanRecords = 50_000
)

func scanHash(key string) uint64 { return ring.Hash(0, "scan", key) >> (64 - cursorBits) }

// CursorOf returns the position of a key in a scan. Scan visits the keys with cursor <= position < next.
func (r *Records) CursorOf(key string) uint64 {
	return uint64(r.partitionOf(0, key)-r.first)<<cursorBits | scanHash(key)
}

// Count returns the number of values in a space. It looks at all records, in one partition at a time.
func (r *Records) Count(space int) (n int) {
	for i := range Partitions {
		p := r.lock(r.first + i)
		r.each(p, tableOf(space), func(stored *replica.Record) {
			if _, exists := r.tagOf(stored); exists {
				n++
			}
		})
		p.Unlock()
	}
	return n
}

func (r *Records) each(p *replica.Partition, table string, f func(*replica.Record)) {
	if !p.Has(table) {
		return
	}
	r.LookedAt += p.Len()
	p.Each(func(stored *replica.Record) {
		if stored.Table == table {
			f(stored)
		}
	})
}

func (r *Records) tagOf(stored *replica.Record) (tag byte, exists bool) {
	var record Record
	record.decode(stored, r.now)
	return record.Tag, record.Exists
}

// scanned is a key that a scan has found.
type scanned struct {
	key  string
	hash uint64
	tag  byte
}

// Scan visits some keys of a space, and returns the cursor for the next call. A scan begins and ends with 0.
// It visits each key that exists throughout the scan exactly once. count is a hint of how many keys are wanted.
// visit runs without a lock, and may keep the key.
func (r *Records) Scan(space int, cursor uint64, count int, visit func(key string, tag byte)) (next uint64) {
	maxBytes := maxScanBytes
	maxLookedAt := r.LookedAt + maxScanRecords
	for cursor>>cursorBits < Partitions {
		if count <= 0 || maxBytes <= 0 || r.LookedAt > maxLookedAt {
			return cursor
		}
		from := cursor % (1 << cursorBits)
		p := r.lock(r.first + int(cursor>>cursorBits))
		found, to := r.step(p, tableOf(space), from, count, maxBytes)
		p.Unlock()
		for _, f := range found {
			visit(f.key, f.tag)
			maxBytes -= len(f.key)
		}
		count -= len(found)
		cursor += to - from
	}
	return 0
}

// step returns the keys of a partition with from <= hash < to: about count of them, and about maxBytes at most.
func (r *Records) step(p *replica.Partition, table string, from uint64,
	count, maxBytes int) (found []scanned, to uint64) {
	records := 1
	p.Counts(func(name string, n int) {
		if name == table {
			records = n
		}
	})
	wanted := min(records, max(count, minStep, records/maxSteps))
	to = min(1<<cursorBits, from+uint64(wanted)<<cursorBits/uint64(records))
	r.each(p, table, func(stored *replica.Record) {
		hash := scanHash(stored.Key)
		if hash < from || hash >= to {
			return
		}
		if tag, exists := r.tagOf(stored); exists {
			found = append(found, scanned{stored.Key, hash, tag})
		}
	})
	slices.SortFunc(found, func(a, b scanned) int { return cmp.Compare(a.hash, b.hash) })
	for i, f := range found {
		if maxBytes <= 0 && f.hash != found[i-1].hash { // keys with the same hash stay together
			return found[:i], f.hash
		}
		found[i].key = strings.Clone(f.key)
		maxBytes -= len(f.key)
	}
	return found, to
}
