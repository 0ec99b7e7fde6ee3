package kv

import (
	"math/bits"

	"github.com/jatah-io/jatah/hybrid/internal/replica"
)

// partitionSet has bit i for the partition Records.first+i.
type partitionSet uint64

// each yields the numbers of the bits in ascending order.
func (s partitionSet) each(yield func(int) bool) {
	for s != 0 && yield(bits.TrailingZeros64(uint64(s))) {
		s &= s - 1
	}
}

// partitionOf returns the partition of a key that the operation covers.
func (r *Records) partitionOf(space int, key string) int {
	if r.count == 1 {
		return r.first
	}
	return r.v.Partition(tableOf(space), key)
}

// touch makes Commit lock and check a partition.
func (r *Records) touch(partition int) { r.touched |= 1 << (partition - r.first) }

// lock locks a partition, and notes whether this node has owned it since the operation's first read.
// The partitions of one operation change their owner together, so they have the same epoch.
func (r *Records) lock(partition int) *replica.Partition {
	r.touch(partition)
	p, decides := r.store.Lock(partition, r.now)
	epoch, _ := p.Write()
	ownerChanged := r.epoch != 0 && r.epoch != epoch
	if !decides || ownerChanged {
		r.moved = true
	}
	r.epoch = epoch
	return p
}

// lockTouched fills r.held. It cannot deadlock: only commits hold two partitions, and all lock in ascending order.
func (r *Records) lockTouched() {
	if r.touched == 0 { // only the owner may answer, even without a key
		r.touch(r.first)
	}
	for i := range r.touched.each {
		r.held[i] = r.lock(r.first + i)
	}
}

func (r *Records) unlockTouched() {
	for i := range r.touched.each {
		r.held[i].Unlock()
	}
}
