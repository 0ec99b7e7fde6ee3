package kv

import (
	"math/bits"
	"strings"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/evict"
	"github.com/jatah-io/jatah/hybrid/internal/keytable"
	"github.com/jatah-io/jatah/hybrid/internal/replica"
	"github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/invariant"
)

// A record must outlive its older copies, or one of them could bring a deleted value back. These bound how long it is
// kept for a copy with an expiry, and for one without. Most counters start without one, so the second bound is short.
const (
	outliveExpiring = int64(time.Hour)
	outliveLasting  = int64(30 * time.Second)
)

// Records gives one operation access to the values. The operation reads, and then commits once.
//
// Records holds no lock between its calls, so a slow operation delays neither limits nor replication.
// The caller must serialize all operations. Records is not safe for concurrent use.
type Records struct {
	LookedAt int // the records that Scan and Count have looked at in this operation

	v       *Values
	store   *replica.Store
	first   int          // the first of the Partitions, which have one owner and one backup
	touched partitionSet // those that the operation has read or will change
	now     int64
	writer  uint32 // the writer ID of this node; see replica.Partition.Write
	moved   bool   // this node may not decide for a partition, or has not owned it continuously
	buffer  []byte
	cleared []int // the spaces of Clear
}

// partitionSet has bit i for the partition Records.first+i.
type partitionSet uint64

// each yields the numbers of the bits in ascending order.
func (s partitionSet) each(yield func(int) bool) {
	for s != 0 && yield(bits.TrailingZeros64(uint64(s))) {
		s &= s - 1
	}
}

// Begin prepares r for one operation. It reuses the memory of r's previous operation.
func (v *Values) Begin(r *Records) {
	*r = Records{v: v, store: v.cfg.Owner.Store, first: v.RingPartitions, buffer: r.buffer}
	r.now = v.cfg.Now()
}

// Now is the time at which the operation began.
func (r *Records) Now() int64 { return r.now }

// partitionOf returns the partition of a key.
func (r *Records) partitionOf(space int, key string) int {
	return r.v.Partition(tableOf(space), key)
}

// touch makes Commit lock and check a partition.
func (r *Records) touch(partition int) { r.touched |= 1 << (partition - r.first) }

// lock locks a partition, and notes whether this node has owned it since the operation's first read.
// The partitions of one operation change their owner together, so they have the same writer ID.
func (r *Records) lock(partition int) *replica.Partition {
	r.touch(partition)
	p, decides := r.store.Lock(partition, r.now)
	writer, _ := p.Write()
	ownerChanged := r.writer != 0 && r.writer != writer
	if !decides || ownerChanged {
		r.moved = true
	}
	r.writer = writer
	return p
}

// Read returns the record of a key, and the bytes that it takes in the store. size is 0 if the store has no record.
// The record's Data is a copy. It reuses spare if it fits.
func (r *Records) Read(space int, key string, spare []byte) (record Record, size int) {
	p := r.lock(r.partitionOf(space, key))
	defer p.Unlock()
	var stored replica.Record
	if !p.Get(tableOf(space), key, &stored) {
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

// Fits reports whether so many more keys and bytes may be stored, and evicts keys if that helps.
// Commit itself does not check the capacity.
func (r *Records) Fits(keys, bytes int) bool {
	v, size := r.v, keytable.Size(keys, bytes)
	// Return early in the usual case, because the closure below allocates.
	if v.fits(size) {
		return true
	}
	fits := v.cfg.Evictor.Store(func() bool { return v.fits(size) })
	if !fits {
		v.cfg.Evictor.CountOverflow(evict.OverflowDeny, r.now)
	}
	return fits
}

func (v *Values) fits(bytes int64) bool { return v.cfg.Budget.FitsValues(v.part(), bytes) }

// part is where the budget counts the records that this node owns.
func (v *Values) part() budget.Part {
	if v.cfg.Network == nil {
		return budget.Records
	}
	return budget.Owned
}

// Change is the new state of one key.
type Change struct {
	Space int
	Key   string
	// Record must come from Records.Read of the same key, in the same operation.
	Record

	Urgent bool // replicate the change at once, not with the next tick
}

// Commit stores all changes or none, and does not keep their memory. It returns false if this node may not decide.
// What the operation has read is then invalid too, so even a read-only operation must commit.
func (r *Records) Commit(changes []Change) bool {
	if !r.writeAll(changes) {
		return false
	}
	r.v.cfg.MarkActive() // the tick must evict the values when they expire
	for i := range changes {
		c := &changes[i]
		if c.Urgent && r.replicated() {
			r.replicateNow(c)
		}
	}
	return true
}

// replicateNow sends a change to the backup before the next tick, unless the backup lags.
func (r *Records) replicateNow(c *Change) {
	cfg, partition := &r.v.cfg, r.partitionOf(c.Space, c.Key)
	if r.store.Lag(partition, cfg.Now()) < cfg.ReplyTimeout() {
		r.store.Confirm(partition, tableOf(c.Space), strings.Clone(c.Key), func() {})
		cfg.Wake()
	}
}

// replicated reports whether other nodes may have copies of the partition's records.
func (r *Records) replicated() bool { return r.writer != 0 }

// writeAll applies Clear and the changes under the locks of all touched partitions. It cannot deadlock: no other code
// holds two partitions, and it locks them in ascending order.
func (r *Records) writeAll(changes []Change) bool {
	for i := range changes {
		r.touch(r.partitionOf(changes[i].Space, changes[i].Key))
	}
	if r.touched == 0 { // only the owner may answer, even without a key
		r.touch(r.first)
	}
	var held [Partitions]*replica.Partition
	for i := range r.touched.each {
		held[i] = r.lock(r.first + i)
	}
	defer func() {
		for i := range r.touched.each {
			held[i].Unlock()
		}
	}()
	// Read the clock again, because the lease may have expired during a long operation.
	leased := r.store.Leased(r.v.cfg.Now())
	if r.moved || !leased {
		return false
	}
	if len(r.cleared) > 0 {
		var tables []string
		for _, space := range r.cleared {
			tables = append(tables, tableOf(space))
		}
		for _, p := range &held {
			r.store.ClearSpaces(p, r.now, tables)
		}
	}
	for i := range changes {
		c := &changes[i]
		p := held[r.partitionOf(c.Space, c.Key)-r.first]
		if invariant.Enabled {
			r.store.AssertLeaseholder(p, r.now, tableOf(c.Space), c.Key)
		}
		r.write(p, c)
	}
	return true
}

func (r *Records) write(p *replica.Partition, c *Change) {
	table := tableOf(c.Space)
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
	gone := record.expiresAt(r.now)
	olderCopiesLiveLonger := r.replicated() && gone < record.keepUntil
	if !olderCopiesLiveLonger {
		return gone
	}
	keepUntil := record.keepUntil
	if r.v.cfg.Budget.CrowdedForValues(r.v.part()) { // the record stays just long enough for the backup to get it
		keepUntil = min(keepUntil, r.now+2*r.v.cfg.Lease)
	}
	return max(gone, keepUntil)
}
