// Package kv keeps values at their owners. A value is opaque bytes with an expiry, under a key.
//
// Values are records in the same store as the keys of limits. So every node backs them up, hands them off, saves them
// and lets them expire, also a node that runs no operation on them. record.go has their encoding.
// An operation reads and changes the values of one slot through Records. partitions.go has its locks.
// scan.go lists and counts the values of a space, and clear.go removes them.
//
// Times are nanoseconds of this node's clock, unless a comment says otherwise.
package kv

import (
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/invariant"
)

// A record must outlive its older copies, or one of them could bring a deleted value back. These are the bounds on that
// for a copy with an expiry, and for one without. Most counters begin without, so the second bound is short.
const (
	outliveExpiring = int64(time.Hour)
	outliveLasting  = int64(30 * time.Second)
)

// Config is what Records need from the engine.
type Config struct {
	Store *replica.Store
	Now   func() int64
	Lease int64 // how long the lease of an owner lasts

	// PartitionOf returns the partition of a key.
	PartitionOf func(key string) int
	// HasRoom says whether so many more keys and bytes may be stored in a partition.
	HasRoom func(partition, keys, bytes int, now int64) bool
	// Crowded says that room is scarce, so deleted and expired values must not hold it for long.
	Crowded func(partition int) bool
	// Committed follows each commit. It wakes an idle node, which must evict the values later.
	Committed func()
	// BackUpNow sends a key to its backup before the next tick.
	BackUpNow func(partition int, table, key string)
	// ThrottleInUse says whether a throttle has counted the key.
	ThrottleInUse func(key string) bool
	// ResetThrottle makes the throttles forget the key.
	ResetThrottle func(key string)
	// Cleared makes all members forget the throttles of a space, in count partitions from first on.
	Cleared func(space, first, count int)
	// Save writes this node's state file, if clearings must be in it.
	Save func() error
}

// Records gives one operation the values of a range of partitions. The operation reads, and then commits once.
//
// Records holds no lock between its calls, so a slow operation stops no limit and no backup.
// The caller must keep operations on the same key apart. Records is not safe for concurrent use.
type Records struct {
	cfg          *Config
	first, count int          // the partitions that the operation covers
	touched      partitionSet // those that it has read, or changes
	now          int64
	epoch        uint32 // of this node as the owner; see replica.Partition.Write
	moved        bool   // this node may not decide for a partition, or has not owned it without a break
	buffer       []byte
	lookedAt     int    // see LookedAt
	cleared      []int  // the spaces of Clear
	clearings    uint32 // see clearedMeanwhile

	held [Partitions]*replica.Partition // during Commit: the touched partitions, from first on
}

// Begin prepares r for a new operation on count partitions, which have the same owner and the same backup.
// It uses the memory of an earlier operation again.
func Begin(r *Records, cfg *Config, first, count int) {
	*r = Records{cfg: cfg, first: first, count: count, now: cfg.Now(), buffer: r.buffer}
	r.clearings = cfg.Store.Clearings(first)
}

// Now is the time at which the operation began.
func (r *Records) Now() int64 { return r.now }

// Read returns the record of a key, and the bytes that it takes in the store. size is 0 if the store has no record.
// The record's Data is a copy. It uses the capacity of spare if it fits there.
func (r *Records) Read(space int, key string, spare []byte) (record Record, size int) {
	p := r.lock(r.partitionOf(space, key))
	defer p.Unlock()
	var stored replica.Record
	if !p.Get(TableOf(space), key, &stored) {
		return Record{}, 0
	}
	record.decode(&stored, r.now)
	record.Data = append(spare[:0], record.Data...)
	hasNoExpiry := record.Expires == 0 || space == PartSpace
	if record.Exists && hasNoExpiry {
		record.keepUntil = r.now + outliveLasting
	} else {
		record.keepUntil = min(stored.Expires, r.now+outliveExpiring)
	}
	return record, len(stored.Data)
}

// HasRoom says whether so many more keys and bytes may be stored. Commit itself stores all that it gets.
func (r *Records) HasRoom(keys, bytes int) bool {
	return r.cfg.HasRoom(r.first, keys, bytes, r.now)
}

// ThrottleInUse says whether a throttle has counted the key.
func (r *Records) ThrottleInUse(space int, key string) bool {
	key = ThrottleKey(space, key)
	r.lock(r.partitionOf(space, key)).Unlock() // the throttle may lie in another partition, which must be open too
	return r.cfg.ThrottleInUse(key)
}

// Change is the new state of one key.
type Change struct {
	Space int
	Key   string
	// Record must come from Records.Read of the same key, in the same operation.
	Record

	Urgent        bool // the backup should get the change at once
	ResetThrottle bool // the throttles forget the key too
}

// Commit stores all changes or none, and keeps nothing of their memory. It returns false if this node may not decide.
// What the operation has read is then void too. So an operation without changes must also commit.
func (r *Records) Commit(changes []Change) bool {
	if !r.writeAll(changes) {
		return false
	}
	r.cfg.Committed()
	for i := range changes {
		c := &changes[i]
		if c.ResetThrottle {
			r.cfg.ResetThrottle(ThrottleKey(c.Space, c.Key))
		}
		if c.Urgent && r.hasCopies() {
			r.cfg.BackUpNow(r.partitionOf(c.Space, c.Key), TableOf(c.Space), c.Key)
		}
	}
	return true
}

// hasCopies says that other nodes may have copies of the partition's records.
func (r *Records) hasCopies() bool { return r.epoch != 0 }

func (r *Records) writeAll(changes []Change) bool {
	for i := range changes {
		r.touch(r.partitionOf(changes[i].Space, changes[i].Key))
	}
	r.lockTouched()
	defer r.unlockTouched()
	leased := r.cfg.Store.Leased(r.cfg.Now()) // the operation may have taken long
	if r.moved || !leased || r.clearedMeanwhile() {
		return false
	}
	r.clearHeld()
	for i := range changes {
		c := &changes[i]
		p := r.held[r.partitionOf(c.Space, c.Key)-r.first]
		if invariant.Enabled {
			r.cfg.Store.AssertLeaseholder(p, r.now, TableOf(c.Space), c.Key)
		}
		r.write(p, c)
	}
	return true
}

func (r *Records) write(p *replica.Partition, c *Change) {
	table := TableOf(c.Space)
	expires := r.neededUntil(&c.Record)
	if c.Space == PartSpace && c.Exists {
		expires = nextCheck(r.now)
	}
	if expires <= r.now {
		p.Delete(table, c.Key)
		return
	}
	c.version++
	r.buffer = c.encode(r.buffer[:0], r.now)
	stored := replica.Record{Table: table, Key: c.Key, Updated: r.now, Expires: expires, Data: r.buffer}
	stored.Rule = p.Generation(table)
	p.Put(&stored, true)
}

// neededUntil returns when the store may drop a record that is written now.
func (r *Records) neededUntil(record *Record) int64 {
	gone := record.goneAt(r.now)
	olderCopiesLiveLonger := r.hasCopies() && gone < record.keepUntil
	if !olderCopiesLiveLonger {
		return gone
	}
	keepUntil := record.keepUntil
	if r.cfg.Crowded(r.first) { // the record stays just long enough for the backup to get it
		keepUntil = min(keepUntil, r.now+2*r.cfg.Lease)
	}
	return max(gone, keepUntil)
}
