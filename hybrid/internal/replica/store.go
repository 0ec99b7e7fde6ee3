// Package replica keeps the records of keys, and carries them to the backup, to the next owner and into the state file.
// It never reads the data of a record, so any kind of state can live at an owner.
//
// A node sends the records of a partition to one member at most. The owner sends them to the backup. Any other node
// sends them to the owner, if the owner may lack some: that is a hand-off. The backup overwrites, the owner merges.
//
// # Words
//
//   - role: what a node does for a partition under one member table. It is the owner, the backup, or neither.
//   - open: the owner may decide, because the former owner has stopped and the newest records have arrived.
//   - epoch: one node's time as the owner of a partition.
//   - copy: the records of a partition from a state file.
//   - history: the member tables whose changes the records of a partition include.
//
// roles.go says who sends what after a change of members, and how long backups are kept. stream.go sends.
// receive.go receives. encoding.go has the bytes. file.go writes and reads state files. restore.go brings them to
// the owners. history.go tells old files from new ones. clearing.go empties a space of values.
// lineage.go remembers the former owners whose crash concerns a node. fetch.go brings single records ahead of a
// hand-off. tied.go keeps changes together. scan.go reads the names of records.
// All times are nanoseconds of this node's clock.
package replica

import (
	"math"
	"sync"
	"sync/atomic"

	"github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/invariant"
	"github.com/jatah-io/jatah/internal/keytable"
)

// Record is the state of one key.
type Record = keytable.Record

// Tombstone is the data of a record that stands for no record. It overwrites the key at the backup.
// It is an unfinished varint, so Contents takes it for a damaged record.
const Tombstone = "\x80"

// Contents is the side that can read records. Its methods run under the lock of a partition.
type Contents interface {
	// Merge joins two records of one key. Merging the same record again must change nothing.
	Merge(now int64, mine, theirs *Record) *Record
	// Expires checks a record before its eviction. It returns until when the record is really needed.
	// It may read other records of the partition.
	Expires(p *Partition, now int64, r *Record) int64
	// Costly says that Expires would take far longer for this record than for most.
	Costly(r *Record) bool
	// Flush writes the state that is kept outside the records into them. They stay complete until the lock is released.
	Flush(p *Partition)
	// FromFile may replace the data of a record from a state file, before the store takes it in.
	FromFile(r *Record)
	// Imported is told of each record that another member has changed in a partition for which this node decides.
	Imported(now int64, r *Record)
	// Merged is told of each record from elsewhere that an owner, or a node that hands off, has taken in.
	// It may change records.
	Merged(p *Partition, now int64, r *Record)
}

// Config is what a Store needs. A Store without Send owns all partitions for ever.
type Config struct {
	Partitions int
	Dedicated  int // so many partitions at the end have streams of their own, so no other partition waits behind them
	Budget     *budget.Budget
	Contents   Contents

	Tick       int64
	Now        func() int64
	MaxMessage func() int                                                            // bytes of a packet
	Send       func(to string, msg []byte, done func(reply []byte, err error)) error // to the member's Store.Receive
	Wake       func()                                                                // asks for Open and Flush

	// OwnTime returns a function that converts the times of a member's clock to this node's clock.
	LocalTime func(member string, now int64) func(int64) int64

	LastContact   func(member string) int64 // when the member last answered
	ShuttingDown  func() bool               // all members leave, so nobody needs this node to take more partitions
	HasStateFiles bool                      // nodes have state files
}

// Store holds the records of one node. It is safe for concurrent use.
type Store struct {
	// HandOffsIn, HandOffsOut and HandOffsLate count partitions. Evicted counts records.
	HandoffsIn, HandoffsOut, HandoffsLate, Evicted atomic.Uint64
	// Refused counts the whole partitions for which this node had no room.
	Rejected atomic.Uint64
	// Arrivals counts the whole partitions and the copies that this node has got. Their senders forget them soon.
	Arrivals atomic.Uint64

	cfg       Config
	parts     []Partition
	leaseEnd  atomic.Int64
	swept     atomic.Uint32 // the partition at which eviction goes on
	fetching  atomic.Int32  // fetches that wait for a reply
	busyUntil atomic.Int64  // see MovesBulk

	mu        sync.Mutex // guards the rest, and the role of each partition. Take it before the lock of a partition.
	view      ViewID
	streams   []*stream
	snapshots int      // the total length of role.restored
	movedAt   int64    // when a hand-off from or to this node last made progress
	confirmed []waiter // to be told by the next Flush
	leaving   bool     // a table has marked this node

	arriving map[arrival][]byte // the fragments so far
}

// Partition is the records of one slot of the ring. Use it between Store.Lock and Unlock.
type Partition struct {
	*keytable.Table

	mu         sync.Mutex
	lostAt     int64  // see LostAt; changed under both locks
	ownerEpoch uint32 // see Write
	writes     uint64 // see Write

	leaseAtLock int64 // see AssertLeaseholder

	ties      ties    // see tied.go
	fetches   fetches // see fetch.go
	history   history
	clearings atomic.Uint32 // see Store.Clearings

	role
	sender
	waiters []waiter // see Store.Confirm; guarded by Store.mu
}

// New returns an empty store.
func New(cfg Config) *Store {
	s := &Store{cfg: cfg, parts: make([]Partition, cfg.Partitions), arriving: map[arrival][]byte{}}
	for i := range s.parts {
		p := &s.parts[i]
		p.id = i
		if s.alone() {
			p.Table = keytable.New(cfg.Budget, budget.Records)
			p.state = open
		} else {
			p.Table = keytable.New(cfg.Budget, budget.Backups)
			p.lostAt = unknown
		}
	}
	return s
}

func (s *Store) alone() bool { return s.cfg.Send == nil }

// beyondBound says that so many bytes leave no room for a whole partition.
// New keys end at the bound on memory. The margin is for their backups, and for partitions that move.
func (s *Store) overCapacity(bytes int64) bool {
	bound := s.cfg.Budget.MaxBytes()
	margin := bound / 4
	return bytes-margin > bound
}

// SetLease says until when this node may decide for the partitions that it owns.
func (s *Store) SetLease(until int64) { s.leaseEnd.Store(until) }

// Lock locks a partition, and says whether this node may decide for its keys.
func (s *Store) Lock(partition int, now int64) (p *Partition, decides bool) {
	p = &s.parts[partition]
	p.mu.Lock()
	if invariant.Enabled {
		p.leaseAtLock = s.leaseEnd.Load()
	}
	return p, p.state == open && s.Leased(now)
}

// Leased says that this node may decide for the partitions that are open. It takes no lock.
func (s *Store) Leased(now int64) bool {
	return s.alone() || now < s.leaseEnd.Load()
}

// ValueBytes estimates the memory for the values and throttles in a partition. It takes no lock.
func (s *Store) ValueBytes(partition int) int64 { return s.parts[partition].ValueBytes() }

// ID returns the number of the partition.
func (p *Partition) ID() int { return p.id }

// OwnedUnder says whether a table makes this node the owner. known is false if the role comes from another table.
func (p *Partition) OwnedUnder(table ViewID) (owned, known bool) {
	return p.state.owns(), p.view == table
}

// HasAll says that no record is missing here, but for the owner's latest changes.
func (p *Partition) HasAll() bool { return p.state.upToDate() }

// Unlock ends the use of the partition.
func (p *Partition) Unlock() { p.mu.Unlock() }

// LostAt returns when records were lost, because owner and backup failed together. 0 means that none are missing.
func (p *Partition) LostAt() int64 {
	if p.fetches.inUse() { // this node decides only for the keys that it has fetched
		return p.fetches.lostAt
	}
	return p.lostAt
}

// Write numbers a change. epoch names one node's time as the partition's owner, and serial grows within that time.
// epoch is 0 in a store that no other node knows.
func (p *Partition) Write() (epoch uint32, serial uint64) {
	p.writes++
	return p.ownerEpoch, p.writes
}

// IsOpen says that this node is the owner, and waits for no records.
func (p *Partition) IsOpen() bool { return p.state == open }

// Owned says that this node is the owner, although it may not decide yet.
func (p *Partition) Owned() bool { return p.state.owns() }

// Epoch returns the epoch of Write.
func (p *Partition) OwnerEpoch() uint32 { return p.ownerEpoch }

// OwnEpoch returns the epoch of a partition that this node owns, and 0 for any other.
func (s *Store) OwnerEpoch(partition int) uint32 {
	p, _ := s.Lock(partition, 0)
	defer p.Unlock()
	if !p.state.owns() {
		return 0
	}
	return p.ownerEpoch
}

// each calls f for every partition, under both locks.
func (s *Store) each(f func(p *Partition)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.parts {
		p := &s.parts[i]
		p.mu.Lock()
		f(p)
		p.mu.Unlock()
	}
}

// Evict drops records that have expired. It stops when it has looked at about maxRecords records.
// due is when the next record expires, in the partitions that Evict has visited. It is later than now.
func (s *Store) Evict(now int64, maxRecords int) (evicted int, due int64) {
	return s.sweep(now, now, maxRecords, len(s.parts))
}

// EvictSome is Evict for the next few partitions, so that all have their turn within so many calls.
// It drops only records that have expired by the time before.
func (s *Store) EvictSome(now, before int64, maxRecords, calls int) {
	partitions := (len(s.parts) + calls - 1) / calls // rounded up
	s.sweep(now, before, maxRecords, partitions)
}

// maxCostly bounds the costly records that one sweep checks. A caller can let all of them expire at once, in one
// partition, and the tick must not wait for that.
const maxCostly = 1000

// sweep drops the records that have expired by the time before, in the next few partitions. It returns as Evict does.
func (s *Store) sweep(now, before int64, maxRecords, partitions int) (evicted int, due int64) {
	due = math.MaxInt64
	costly := 0
	var p *Partition
	check := func(r *Record) int64 {
		if s.cfg.Contents.Costly(r) {
			costly++
			if costly > maxCostly {
				return before + 1 // left for a later sweep
			}
		}
		return s.cfg.Contents.Expires(p, now, r)
	}
	at := s.swept.Load() // a concurrent sweep must not make this one skip partitions
	for n := 0; n < partitions && maxRecords > 0; n++ {
		at++
		p, _ = s.Lock(int(at%uint32(len(s.parts))), now)
		looked, gone := p.Sweep(before, check)
		due = min(due, p.Earliest())
		p.Unlock()
		maxRecords -= looked
		evicted += gone
	}
	s.swept.Store(at)
	s.Evicted.Add(uint64(evicted))
	return evicted, due
}

// Drop forgets the records of a table without looking at them. It skips the partitions that this node has owned
// since before the time since. A backup waits for its owner, which may still use the table.
func (s *Store) Drop(table string, since int64) {
	s.each(func(p *Partition) {
		ownedBefore := p.state.owns() && p.since < since
		waitsForOwner := p.state == inSync
		if ownedBefore || waitsForOwner {
			return
		}
		if !p.Has(table) {
			return
		}
		s.cfg.Contents.Flush(p)
		p.Drop(table)
		switch {
		case p.to != nil:
			p.drops = append(p.drops, table)
		case !p.state.owns(): // the history would say that the owner has dropped these keys
			p.history = nil
		}
	})
}

// Has says whether the store may have records of a table.
func (s *Store) Has(table string) (has bool) {
	s.each(func(p *Partition) { has = has || p.Has(table) })
	return has
}

// Count adds the number of records that this node owns to byTable, and returns their sum.
func (s *Store) Count(byTable map[string]int) (sum int) {
	s.each(func(p *Partition) {
		if !p.state.owns() {
			return
		}
		p.Counts(func(table string, n int) {
			if !IsInternal(table) {
				byTable[table] += n
				sum += n
			}
		})
	})
	return sum
}

// put takes in a record from elsewhere. It is stored beyond the bounds on memory, or its use would be forgotten.
func (s *Store) put(p *Partition, now int64, r, scratch *Record) {
	if r.Table == clearedSpaces {
		s.putMark(p, r)
		return
	}
	if p.merges() && p.clearedLater(r) {
		return
	}
	if p.state == open {
		s.cfg.Contents.Flush(p)
	}
	// A tombstone can meet a hand-off, at either end. Its sender has seen the record here, so a merge would undo it.
	onlyStores := p.state.upToDate() && p.state != open // this node has the owner's last records, and decides nothing
	if onlyStores && string(r.Data) == Tombstone {
		p.Put(r, true)
		return
	}
	arrived := r
	if p.merges() && p.Get(r.Table, r.Key, scratch) {
		r = s.cfg.Contents.Merge(now, scratch, r)
		if r == scratch { // the record brings nothing new
			return
		}
	}
	if fromOwner := !p.state.owns() && r == arrived; fromOwner {
		p.PutSent(r) // if a handoff echoed the owner's changes, hot keys could keep it from ever ending
	} else {
		p.Put(r, true)
	}
	if p.state == open {
		s.cfg.Contents.Imported(now, r)
	}
	if p.merges() {
		s.cfg.Contents.Merged(p, now, r)
	}
}
