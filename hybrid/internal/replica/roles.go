package replica

import (
	"math"
	"time"

	"github.com/jatah-io/jatah/internal/budget"
)

const (
	// keepBackupTicks is how long a former backup or owner keeps its records. The next ones have saved them by then.
	// The present backup keeps each record until its key is full again, plus keepFull of package hybrid.
	keepBackupTicks = 30
	// lateHandOff is when a hand-off counts as late. The node goes on trying.
	lateHandoff = int64(time.Minute)
	// unknown is the value of lostAt in a partition of which this node has not got all records.
	unknown = math.MaxInt64
)

// TableID names one version of a cluster's member table.
type ViewID struct{ Cluster, Epoch uint64 }

// Member is one process of a node.
type Member struct {
	Name    string
	Process uint64
}

// Change is the step from this node's last member table to a new one.
type Change struct {
	View         ViewID
	Self         Member
	Stayed       bool  // this node was a member all the time, so its records are up to date
	Bootstrapped bool  // the table is the first of its cluster
	Leaving      bool  // the table marks this node
	LeaseEnd     int64 // of this node's last lease; 0 if it never had one

	Owner, Backup func(partition int) Member // by the new table; zero if there is none
	Former        func(partition int) string // the owner by the table before, if that one is still a member
	Crashed       func(partition int) bool   // the last owner that this node knew went without a hand-off
	BackupCrashed func(partition int) bool   // the same of its backup
	Crashes       []string                   // all members of this node's last table that went without a hand-off
}

// Adopt gives each partition its role under a new table. Call Flush afterwards.
func (s *Store) Adopt(now int64, c Change) {
	s.mu.Lock()
	s.leaving = s.leaving || c.Leaving
	clear(s.arriving)
	s.mu.Unlock()
	s.each(func(p *Partition) {
		s.cfg.Contents.Flush(p)
		s.endView(p, now, &c)
		s.view, p.view = c.View, c.View
		s.changeRole(p, now, &c)
	})
}

// changeRole gives a partition its role in a new view, and directs its records to the member that needs them.
func (s *Store) changeRole(p *Partition, now int64, c *Change) {
	was := p.role
	holdsRecords := was.state.owns() || p.lostAt != unknown || p.Len() > 0
	if holdsRecords {
		p.lineage = was.lineageAfter(c)
	}
	if was.missedChanges(c) || p.lineage.lostChanges() {
		p.lostAt = unknown
		p.lineage.missedCrashed = false // lostAt remembers that, until another member brings complete records
	}
	p.redirectSnapshots(c.Owner(p.id))
	p.enterView(c, holdsRecords)

	// The former owner may have been isolated, and have decided in a cluster of its own.
	// So its next handoff must skip no key.
	p.fetches.arrived = nil

	ownedUntilNow := was.state.owns() && c.Stayed
	var to Member
	switch {
	case p.state.owns():
		start := position{epoch: c.View.Epoch}
		p.history = p.history.with(span{cluster: c.View.Cluster, from: start.epoch, to: start, since: now, until: now})
		if !ownedUntilNow {
			p.takeOver(now, c)
		}
		to = c.Backup(p.id)
	case p.handsOff():
		p.CountAs(budget.Backups)
		to = p.owner
		p.resendEnd()
	}
	if !p.state.owns() {
		p.since = now
	}
	// A backup that stays, or becomes the owner, needs only the latest changes.
	sameReceiver := p.to != nil && p.to.member == to
	if !ownedUntilNow || !sameReceiver {
		s.sendAllTo(p, to)
	}
	if p.to != nil && p.progress.sendsAll() {
		s.noteMove(p, now)
	}
	p.update()
}

// takeOver prepares a partition that this node has just become the owner of.
func (p *Partition) takeOver(now int64, c *Change) {
	p.CountAs(budget.Owned)
	p.fetches = fetches{source: p.former}
	p.since = now
	p.ownerEpoch = c.ownerEpoch()
	if c.Bootstrapped { // only a node that had a lease in a former cluster misses anything
		p.lostAt = min(p.lostAt, now, c.LeaseEnd)
	}
}

// update opens a partition that waits for nothing more, and queues what it has to send.
func (p *Partition) update() {
	p.tryOpen()
	if p.state == open || !p.state.owns() {
		p.fetches = fetches{}
	}
	p.enqueue()
}

// epoch names the time as an owner that begins with this change. It is a hash of process and table, and never 0.
func (c *Change) ownerEpoch() uint32 {
	const mix = 0x9e3779b97f4a7c15 // 2^64 divided by the golden ratio
	hash := (c.Self.Process ^ (c.View.Cluster >> 1)) * mix
	hash = (hash + c.View.Epoch) * mix
	return uint32(hash>>32) | 1
}

// Progress counts the partitions that a change of members still concerns.
type Progress struct {
	Closed   int // this node owns them, and cannot decide yet
	Handoffs int // this node hands them over
	Awaited  int // of those, the ones that the owner still waits for
}

// Open ends the waits of a new owner when nothing more is to be expected. adopted says that all members have the
// table, and handedOff that none has records to hand over. settle is the longest wait while no records move.
// Open changes nothing if the store has another table by now.
func (s *Store) Open(now int64, table ViewID, adopted, handedOff bool, timeout int64) (n Progress) {
	s.each(func(p *Partition) {
		stalled := now >= max(p.since, s.movedAt)+timeout
		sendsSnapshot := !p.state.owns() && p.awaitsSnapshot()
		if p.handsOff() || sendsSnapshot {
			n.Handoffs++
			wanted := sendsSnapshot || p.progress != blocked
			if wanted && !stalled {
				n.Awaited++
			}
		}
		if !p.state.owns() || p.state == open || p.view != table {
			return
		}
		if adopted { // so the former owner has stopped
			p.formerStopped()
			if handedOff || stalled { // no more records will come: those that are missing are lost
				p.recordsComplete()
				p.lostAt = min(p.lostAt, now)
			}
		} else {
			p.since = now // the wait for records has not begun
		}
		p.update()
		if p.state != open {
			n.Closed++
		}
		if p.state == restoring { // for MoveCopies
			s.cfg.Wake()
		}
	})
	return n
}

// Tick sends the backups what has changed, and drops the partitions that this node no longer needs.
func (s *Store) Tick(now int64) {
	s.each(func(p *Partition) {
		s.tickSnapshots(p)
		// A node without a lease cannot know its role. A node that leaves keeps all for its state file.
		p.idleTicks++
		hasRole := p.state != spare || p.handsOff()
		leased := now < s.leaseEnd.Load()
		if hasRole || !leased || s.leaving {
			p.idleTicks = 0
		}
		if p.idleTicks == keepBackupTicks {
			p.Clear()
			p.lostAt, p.history = unknown, nil
			p.lineage = lineage{}
		}
		late := p.handsOff() && now > p.since+lateHandoff
		if late && !p.late {
			s.HandoffsLate.Add(1)
		}
		p.late = late
		p.enqueue()
	})
	s.Flush(now)
}
