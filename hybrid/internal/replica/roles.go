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
}

// role is what this node has to do for a partition.
type role struct {
	id            int
	table         TableID // that gave the role
	owner         Member
	owned, backup bool
	current       bool // the records here are as new as the owner's last copies
	idleTicks     int  // since the records here were last needed

	// A new owner waits for two things.
	former  string // this member may still decide
	waiting bool   // the newest records have not arrived

	handing bool  // the owner may lack records that are here
	newest  bool  // and no member has newer ones
	late    bool  // see lateHandOff
	since   int64 // the start of the waiting or the handing

	to      *stream // nil: nobody gets the records
	queued  bool    // in to.queue
	flight  *flight // one message at a time, so that records arrive in order
	told    bool    // the receiver knows that it has got all
	whole   bool    // the receiver gets all records, and not only the last changes
	refused bool    // the receiver has no room for them
	waiters []waiter
	drops   []string // tables that the receiver must drop before it gets further records

	restored []*restored
}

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
		was, owner := p.role, c.Owner(p.id)
		p.redirectCopies(owner)
		p.owner = owner
		holds := was.owned || p.lostAt != unknown || p.Len() > 0
		p.former = "" // there is a new table only when all members have the last one
		p.owned, p.current = owner == c.Self, was.current && c.Stayed
		p.backup = !p.owned && holds && c.Backup(p.id) == c.Self
		p.newest = c.Stayed && (was.handing && was.newest || p.current && (was.owned || c.Crashed(p.id)))
		p.handing = !p.owned && holds && (was.owned || was.handing || c.Crashed(p.id))
		p.current = p.current && (p.owned || p.backup)
		if !c.Stayed && !c.Founded && !was.owned && !was.handing {
			p.lostAt = unknown // the owner had another backup meanwhile
		}
		// The records of a former backup are complete only together with the changes that the next backup got.
		former := holds && !was.owned && !was.current && !(was.handing && was.newest)
		if former && (c.BackupCrashed(p.id) || was.handing && c.Crashed(p.id)) {
			p.lostAt = unknown
		}
		var to Member
		switch {
		case p.owned:
			start := position{version: c.Table.Version}
			p.history = p.history.with(span{c.Table.Cluster, start.version, start, now, now})
			if !was.owned || !c.Stayed {
				s.takeOver(p, now, &c)
			}
			to = c.Backup(p.id)
		case p.handing:
			p.CountAs(budget.Backups)
			to, p.told = owner, false
		}
		if !p.owned {
			p.since = now
		}
		// A backup that stays, or becomes the owner, needs only the last changes.
		if !was.owned || !c.Stayed || p.to == nil || p.to.member != to {
			s.sendAllTo(p, to)
		}
		p.update()
	})
}

func (s *Store) takeOver(p *Partition, now int64, c *Change) {
	p.CountAs(budget.Owned)
	p.former, p.waiting, p.since = c.Former(p.id), !p.newest, now
	const mix = 0x9e3779b97f4a7c15
	p.tenure = uint32(((c.Self.Process^c.Table.Cluster>>1)*mix+c.Table.Version)*mix>>32) | 1
	if c.Founded { // only a node that had a lease in a former cluster misses anything
		p.lostAt = min(p.lostAt, now, c.LeaseEnd)
	}
}

// update opens or closes the partition after a change of its role, and queues what it has to send.
func (p *Partition) update() {
	merged := p.open || !p.awaitsCopy()
	p.open = p.owned && p.handedOver() && merged
	if p.owned {
		p.current = !p.waiting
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
// table, and calm that none has records to hand over. settle is the longest wait while no records move.
// Open changes nothing if the store has another table by now.
func (s *Store) Open(now int64, table TableID, adopted, calm bool, settle int64) (n Progress) {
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
		if !adopted {
			p.since = now
		} else if p.former = ""; calm || stalled {
			p.waiting, p.lostAt = false, min(p.lostAt, now)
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

// gotAll takes in that a member has sent all its records of a partition.
func (s *Store) gotAll(p *Partition, from string, newest bool, lostAt int64, h history) {
	if p.owned || p.handing { // the records were merged
		h = p.history.with(h...)
	}
	p.history = h
	s.Arrivals.Add(1)
	p.told = p.told && !p.owned
	if lostAt < p.lostAt {
		p.lostAt, p.told = lostAt, false
	}
	if !p.owned {
		p.current = true
		return
	}
	if from == p.former {
		p.former = ""
	}
	p.waiting = p.waiting && !newest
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
		if p.owned || p.backup || p.handing || s.leaving || now >= s.leaseEnd.Load() {
			p.idleTicks = 0
		}
		if p.idleTicks == keepBackupTicks {
			p.Clear()
			p.lostAt, p.history = unknown, nil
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
	if old := p.to; old != nil {
		old.queue = slices.DeleteFunc(old.queue, func(q *Partition) bool { return q == p })
		if old.users--; old.users == 0 {
			s.streams = slices.DeleteFunc(s.streams, func(t *stream) bool { return t == old })
		}
	}
	p.to, p.queued, p.flight, p.told = nil, false, nil, false
	p.whole, p.refused, p.drops = true, false, nil
	if p.Track(m != Member{}); m == (Member{}) {
		s.confirm(p, len(p.waiters))
		return
	}
	i := slices.IndexFunc(s.streams, func(t *stream) bool { return t.member == m })
	if i < 0 {
		i, s.streams = len(s.streams), append(s.streams, &stream{member: m})
	}
	p.to = s.streams[i]
	p.to.users++
	p.to.pause, p.to.resumeAt = 0, 0
}
