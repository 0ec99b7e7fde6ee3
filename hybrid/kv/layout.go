package kv

import (
	"sync/atomic"

	"github.com/jatah-io/jatah/ring"
)

// Partitions is the number of extra partitions that hold the values unless they are spread. No operation covers more.
// With a million values, a rebuild or a save of one partition holds its lock for about 16,000 records.
const Partitions = 64

// Layout maps the keys of values to partitions. It is the same on every node.
type Layout struct {
	RingPartitions int
	Seed           *atomic.Uint64 // the hash seed, which may change on a stateless node
	// Spread places each key in the ring's partition for its hash slot. Otherwise all keys count as keys of slot 0,
	// and are hashed to the extra partitions that follow those of the ring. One member owns all of these.
	Spread bool
}

// Partition returns the partition of a record. A part is in the partition of its head.
func (l *Layout) Partition(table, key string) int {
	if table == partTable {
		key = key[min(partPrefix, len(key)):]
	}
	if l.Spread {
		return l.firstOfSlot(ring.Slot(key))
	}
	return l.RingPartitions + int(ring.Hash(l.Seed.Load(), "", key)%Partitions)
}

// firstOfSlot returns the first partition with keys of a slot. Its owner has all keys of that slot.
func (l *Layout) firstOfSlot(slot int) int {
	if l.Spread {
		return ring.SlotPartition(slot, l.RingPartitions)
	}
	return l.RingPartitions
}

// partitions returns the range of the partitions that hold values.
func (l *Layout) partitions() (first, count int) {
	if l.Spread {
		return 0, l.RingPartitions
	}
	return l.RingPartitions, Partitions
}

// Groups returns one slot of each group of keys that Records.Scan, Count and Clear cover at once.
// Unless the values are spread, there is one group.
func (l *Layout) Groups() (slots []int) {
	for slot := range ring.Slots {
		if slot == 0 || l.firstOfSlot(slot) != l.firstOfSlot(slot-1) {
			slots = append(slots, slot)
		}
	}
	return slots
}
