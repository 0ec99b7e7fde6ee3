package replica

import (
	"math"
	"slices"
	"time"

	"github.com/jatah-io/jatah/internal/budget"
)

const (
	// keepBackupTicks is how long a former backup or owner keeps its records. The next ones have saved them by then.
	// The present backup keeps each record until its key is full again, plus keepFull of package hybrid.
	keepBackupTicks = 30
	// lateHandOff is when a hand-off counts as late. The node goes on trying.
	lateHandOff = int64(time.Minute)
	// unknown is the value of lostAt in a partition of which this node has not got all records.
	unknown = math.MaxInt64
)

// TableID names one version of a cluster's member table.
type TableID struct{ Cluster, Version uint64 }

// Member is one process of a node.
type Member struct {
	Name    string
	Process uint64
}

// Change is the step from this node's last member table to a new one.
type Change struct {
	Table    TableID
	Self     Member
	Stayed   bool  // this node was a member all the time, so its records are up to date
	Founded  bool  // the table is the first of its cluster
	Leaving  bool  // the table marks this node
	LeaseEnd int64 // of this node's last lease; 0 if it never had one

	Owner, Backup func(partition int) Member // by the new table; zero if there is none
	Former        func(partition int) string // the owner by the table before, if that one is still a member
	Crashed       func(partition int) bool   // the last owner that this node knew went without a hand-off
	BackupCrashed func(partition int) bool   // the same of its backup
	Crashes       []string                   // all members of this node's last table that went without a hand-off
}

// role is what this node has to do for a partition.
type role struct {
	id        int
	table     TableID // that gave the role
	owner     Member
	owned     bool // this node is the owner
	backup    bool // this node gets the owner's changes
	current   bool // the records here are as new as the owner's last copies
	idleTicks int  // since the records here were last needed
	lineage   lineage

	// A new owner waits for two things.
	former  string // this member may still decide
	waiting bool   // the newest records have not arrived

	// A node that is not the owner may have to hand its records off.
	handing bool  // the owner may lack records that are here
	newest  bool  // no member has newer records than those here
	fetched bool  // the owner has fetched some of them, and may have changed those: see fetch.go
	late    bool  // see lateHandOff
	since   int64 // the start of the waiting or the handing

	to      *stream // nil: nobody gets the records
	queued  bool    // in to.queue
	flight  *flight // one message at a time, so that records arrive in order
	toldAll bool    // the receiver knows that it has got all
	whole   bool    // the receiver gets all records, and not only the last changes
	refused bool    // the receiver has no room for them
	waiters []waiter
	drops   []string // tables that the receiver must drop before it gets further records

	restored []*restored
}

// merges says that the records here may have uses that no other member has. So arriving records must not overwrite.
func (r *role) merges() bool { return r.owned || r.handing }

// Adopt gives each partition its role under a new table. Call Flush afterwards.
func (s *Store) Adopt(now int64, c Change) {
	s.mu.Lock()
	s.leaving = s.leaving || c.Leaving
	clear(s.arriving)
	s.mu.Unlock()
	s.each(func(p *Partition) {
		s.cfg.Contents.Flush(p)
		s.endTable(p, now, &c)
		s.table, p.table = c.Table, c.Table
		was := p.role
		p.changeRole(&was, &c)
		s.beginRole(p, &was, now, &c)
		p.update()
	})
}

// changeRole works out the role under the new table, and what the records here are worth under it.
func (p *Partition) changeRole(was *role, c *Change) {
	owner := c.Owner(p.id)
	p.redirectCopies(owner)
	p.owner = owner
	p.owned = owner == c.Self
	p.former = "" // there is a new table only when all members have the last one

	// The former owner may have been cut off, and have decided in a cluster of its own.
	// So its next hand-off must skip nothing.
	p.fetches.arrived = nil

	// What this node does with the records of another owner.
	holdsRecords := was.owned || p.lostAt != unknown || p.Len() > 0
	holdsForOwner := holdsRecords && !p.owned
	if holdsRecords {
		p.lineage = was.lineageAfter(c)
	}
	ownerMayLackRecords := was.merges() || c.Crashed(p.id) || p.lineage.ownerCrashed(c)
	p.backup = holdsForOwner && c.Backup(p.id) == c.Self
	p.handing = holdsForOwner && ownerMayLackRecords

	// What the records are worth.
	getsChanges := p.owned || p.backup
	p.current = was.current && c.Stayed && getsChanges
	p.newest = was.hasNewestAfter(c)
	p.fetched = was.fetched && owner == was.owner
	if was.missedChanges(c) || p.lineage.lostChanges() {
		p.lostAt = unknown
		p.lineage.missedCrashed = false // lostAt keeps that, until another member brings complete records
	}
}

// handsOffNewest says that this node is still sending the owner the newest records that any member has.
func (r *role) handsOffNewest() bool { return r.handing && r.newest }

// hasNewestAfter says that no member has newer records after the change than a node that had this role.
// The last owner has the newest records. After its crash, its backup has them.
func (r *role) hasNewestAfter(c *Change) bool {
	if !c.Stayed { // a node that has missed a table knows nothing of the changes under it
		return false
	}
	// After a fetch, the newest records are split between the owner and this node.
	// If the partition moves on then, its next owner must wait for the end of all hand-offs.
	overtaken := r.fetched && c.Owner(r.id) != r.owner
	if r.handsOffNewest() && !overtaken {
		return true
	}
	noOtherOwnerLives := r.owned || c.Crashed(r.id)
	return r.current && noOtherOwnerLives
}

// missedChanges says that this node was no member for a while, so the owner sent its changes to another backup.
func (r *role) missedChanges(c *Change) bool { return !c.Stayed && !c.Founded && !r.merges() }

// beginRole starts the work of a new role: the owner sends to the backup, and a node that hands off sends to the owner.
func (s *Store) beginRole(p *Partition, was *role, now int64, c *Change) {
	ownedUntilNow := was.owned && c.Stayed
	var to Member
	switch {
	case p.owned:
		start := position{version: c.Table.Version}
		begun := span{cluster: c.Table.Cluster, from: start.version, to: start, since: now, until: now}
		p.history = p.history.with(begun)
		if !ownedUntilNow {
			s.takeOver(p, now, c)
		}
		to = c.Backup(p.id)
	case p.handing:
		p.CountAs(budget.Backups)
		to = p.owner
		p.toldAll = false
	}
	if !p.owned {
		p.since = now
	}
	// A backup that stays, or becomes the owner, needs only the last changes.
	sameReceiver := p.to != nil && p.to.member == to
	if !ownedUntilNow || !sameReceiver {
		s.sendAllTo(p, to)
	}
	if p.to != nil && p.whole {
		s.noteMove(p, now)
	}
}

// epoch names the time as an owner that begins with this change. It is a hash of process and table, and never 0.
func (c *Change) epoch() uint32 {
	const mix = 0x9e3779b97f4a7c15 // 2^64 divided by the golden ratio
	hash := (c.Self.Process ^ (c.Table.Cluster >> 1)) * mix
	hash = (hash + c.Table.Version) * mix
	return uint32(hash>>32) | 1
}

// takeOver makes this node the new owner. The partition stays closed until update finds nothing to wait for.
func (s *Store) takeOver(p *Partition, now int64, c *Change) {
	p.CountAs(budget.Owned)
	p.former = c.Former(p.id)
	p.fetches = fetches{source: p.former}
	p.waiting = !p.newest
	p.since = now
	p.epoch = c.epoch()
	if c.Founded { // only a node that had a lease in a former cluster misses anything
		p.lostAt = min(p.lostAt, now, c.LeaseEnd)
	}
}

// update opens or closes the partition after a change of its role, and queues what it has to send.
func (p *Partition) update() {
	waitsForCopy := !p.open && p.awaitsCopy() // a copy that comes later does not close the partition again
	p.open = p.owned && p.handedOver() && !waitsForCopy
	if p.owned {
		p.current = !p.waiting
	}
	if p.open || !p.owned {
		p.fetches = fetches{}
	}
	p.enqueue()
}

// handedOver says that an owner waits for no other member.
func (p *Partition) handedOver() bool { return p.former == "" && !p.waiting }

func (p *Partition) awaitsCopy() bool { return slices.ContainsFunc(p.restored, (*restored).awaited) }

// Progress counts the partitions that a change of members still concerns.
type Progress struct {
	Closed  int // this node owns them, and cannot decide yet
	Handing int // this node hands them over
	Awaited int // of those, the ones that the owner still waits for
}

// Open ends the waits of a new owner when nothing more is to be expected. adopted says that all members have the
// table, and handedOff that none has records to hand over. settle is the longest wait while no records move.
// Open changes nothing if the store has another table by now.
func (s *Store) Open(now int64, table TableID, adopted, handedOff bool, settle int64) (n Progress) {
	s.each(func(p *Partition) {
		stalled := now >= max(p.since, s.movedAt)+settle
		sendsCopy := !p.owned && p.awaitsCopy()
		if p.handing || sendsCopy {
			n.Handing++
			wanted := sendsCopy || !p.refused
			if wanted && !stalled {
				n.Awaited++
			}
		}
		if !p.owned || p.open || p.table != table {
			return
		}
		if adopted { // so the former owner has stopped
			p.former = ""
			if handedOff || stalled { // no more records will come: those that are missing are lost
				p.waiting = false
				p.lostAt = min(p.lostAt, now)
			}
		} else {
			p.since = now // the wait for records has not begun
		}
		p.update()
		if !p.open {
			n.Closed++
		}
		if !p.open && p.handedOver() { // for MoveCopies
			s.cfg.Wake()
		}
	})
	return n
}

// gotAll notes that a member has sent all its records of a partition. newest, lostAt and h are the sender's values.
func (s *Store) gotAll(p *Partition, from string, newest bool, lostAt int64, h history) {
	if p.merges() {
		h = p.history.with(h...)
	}
	p.history = h
	s.Arrivals.Add(1)
	if p.owned || lostAt < p.lostAt { // this node's own receiver needs the new history, or the new lostAt
		p.toldAll = false
	}
	p.lostAt = min(p.lostAt, lostAt)
	if !p.owned {
		p.current = true
		p.lineage = lineage{}
		return
	}
	if from == p.former {
		p.former = ""
	}
	if newest {
		p.waiting = false
	}
	p.update()
	s.HandOffsIn.Add(1)
	s.cfg.Wake()
}

// Tick sends the backups what has changed, and drops the partitions that this node no longer needs.
func (s *Store) Tick(now int64) {
	s.each(func(p *Partition) {
		s.tickCopies(p)
		// A node without a lease cannot know its role. A node that leaves keeps all for its state file.
		p.idleTicks++
		hasRole := p.owned || p.backup || p.handing
		leased := now < s.leaseEnd.Load()
		if hasRole || !leased || s.leaving {
			p.idleTicks = 0
		}
		if p.idleTicks == keepBackupTicks {
			p.Clear()
			p.lostAt, p.history = unknown, nil
			p.lineage = lineage{}
		}
		late := p.handing && now > p.since+lateHandOff
		if late && !p.late {
			s.HandOffsLate.Add(1)
		}
		p.late = late
		p.enqueue()
	})
	s.Flush(now)
}

// sendAllTo begins anew with a member that has none of the records. The zero Member stands for nobody.
func (s *Store) sendAllTo(p *Partition, m Member) {
	s.leaveStream(p)
	p.queued = false
	p.flight = nil
	p.toldAll = false
	p.whole = true
	p.refused = false
	p.drops = nil
	p.ties = ties{}
	hasReceiver := m != Member{}
	p.Track(hasReceiver)
	if !hasReceiver {
		s.confirm(p, len(p.waiters))
		return
	}
	s.joinStream(p, m)
}

// leaveStream takes a partition out of its stream. The stream ends with its last partition.
func (s *Store) leaveStream(p *Partition) {
	old := p.to
	if old == nil {
		return
	}
	p.to = nil
	old.queue = slices.DeleteFunc(old.queue, func(q *Partition) bool { return q == p })
	old.users--
	if old.users == 0 {
		s.streams = slices.DeleteFunc(s.streams, func(t *stream) bool { return t == old })
	}
}

// joinStream adds a partition to the stream to a member, and ends any pause of that stream.
func (s *Store) joinStream(p *Partition, m Member) {
	apart := p.id >= len(s.parts)-s.cfg.Apart
	i := slices.IndexFunc(s.streams, func(t *stream) bool { return t.member == m && t.apart == apart })
	if i < 0 {
		i = len(s.streams)
		s.streams = append(s.streams, &stream{member: m, apart: apart})
	}
	p.to = s.streams[i]
	p.to.users++
	p.to.pause, p.to.resumeAt = 0, 0
}
