package kv

import (
	"sync/atomic"

	"github.com/jatah-io/jatah/ring"
)

// Partitions is the number of extra partitions that hold the values. One member owns them all.
// With a million values, a rebuild or a save of one partition holds its lock for about 16,000 records.
const Partitions = 64

// Layout maps the keys of values to partitions. It is the same on every node.
type Layout struct {
	RingPartitions int            // the partitions of values follow those of the ring
	Seed           *atomic.Uint64 // the hash seed, which may change on a stateless node
}

// Partition returns the partition of a record. A part is in the partition of its head.
func (l *Layout) Partition(table, key string) int {
	if table == partTable {
		key = key[min(partPrefix, len(key)):]
	}
	return l.RingPartitions + int(ring.Hash(l.Seed.Load(), "", key)%Partitions)
}
