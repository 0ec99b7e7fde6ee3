package lease

import (
	"cmp"
	"slices"
	"time"
)

const (
	maxVoters   = 51
	handoffWait = int64(time.Second)            // how long joins and leaves wait for hand-offs
	leaveWait   = int64(100 * time.Millisecond) // see gatherLeaves
)

// leadership is what a coordinator knows. It ends with its term.
type leadership struct {
	electedAt   int64 // when the term began
	inheritedAt int64 // no lease of a former coordinator counts from a later moment
	confirmedAt int64 // a majority of the voters took this member for the coordinator then, or later
	readIndexAt int64 // when it last asked for a confirmation

	proposed  *View   // the last proposal
	published *state  // the last state that the members were told of
	changedAt int64   // when the present table was published
	leaveSeen int64   // since when a member wants to leave and is not marked; 0: none does
	balanced  *state  // in this state the voters needed no change
	joiners   []Entry // they ask for a lease, and are not in the table
	staying   []Entry // the members that the last review did not want to remove
}

// becomeLeader begins a term. The member coordinates only after the first confirmation.
func (m *Member) becomeLeader(term uint64) {
	m.leadership = &leadership{electedAt: m.now, inheritedAt: m.voter.confirmedLeaderAt}
	if term >= m.term {
		m.term, m.leader = term, m.self.Peer
	}
	m.confirm()
}

// confirm asks the voters whether this member still leads. The library answers only when the member has
// committed an entry of its own term, and so knows all that was agreed.
func (m *Member) confirm() {
	m.leadership.readIndexAt, m.voter.confirmedLeaderAt = m.now, m.now
	m.voter.ReadIndex(encodeTime(m.now))
}

// coordinates says that the member has been confirmed, and has heard nothing of a successor.
func (m *Member) isLeader() bool {
	if m.leadership == nil || m.leadership.confirmedAt == 0 {
		return false
	}
	return m.leader == m.self.Peer && m.known.index == m.voter.agreed.index
}

// register notes that c asks for a lease. It reports news for the coordinator: c was late, or c is a new joiner.
func (m *Member) register(c *contact) bool {
	l := m.leadership
	wasLate := !m.onTime(c)
	c.renewedAt, c.renewalClock = m.now, c.last.clock
	if m.known.has(c.Entry) || slices.Contains(l.joiners, c.Entry) {
		return wasLate
	}
	l.joiners = append(l.joiners, c.Entry)
	return true
}

// onTime says that c asks this coordinator every tick, as it should.
func (m *Member) onTime(c *contact) bool { return m.since(c.renewedAt) <= m.tick*3/2 }

// grant returns the length of a lease for e, or zero.
func (m *Member) leaseFor(e Entry) int64 {
	l := m.leadership
	if m.known.onlyVoter(m.self) { // it is the majority, so it confirms itself
		l.confirmedAt, m.voter.confirmedLeaderAt = m.now, m.now
	}
	// A proposal may be agreed at any moment, so a member that it removes must not get a longer lease.
	beingRemoved := l.proposed != nil && !l.proposed.has(e)
	if !m.known.has(e) || beingRemoved {
		return 0
	}
	// The lease counts from the last confirmation, so it ends before a successor gives the partitions away.
	return max(0, m.ttl-m.since(l.confirmedAt))
}

// coordinate publishes news and proposes one change. It reports whether that change is agreed already.
func (m *Member) lead() bool {
	l, st := m.leadership, m.known
	m.renewOwnLease()
	if l.published == nil || l.published.Epoch != st.Epoch {
		l.changedAt = m.now
	}
	l.joiners = slices.DeleteFunc(l.joiners, func(e Entry) bool {
		stoppedRenewing := m.since(m.contact(e.Peer).renewedAt) > 2*m.tick
		return st.has(e) || m.ended(e) || stoppedRenewing
	})
	r := m.review()
	m.publish(r)
	// To a coordinator that is cut off, all members seem silent. It must not propose to remove them, because that
	// proposal could be agreed when the network heals.
	isolated := m.since(l.confirmedAt) > 4*m.tick
	if m.voter.busy() || m.status.Left || isolated {
		return false
	}
	m.propose(r)
	return m.known != st
}

// renewOwnLease lets the coordinator ask and answer itself, as if it were any other member.
func (m *Member) renewOwnLease() {
	own := m.contact(m.self.Peer)
	own.Entry = m.self
	own.last = m.describe(kindRequest)
	m.register(own)
	lease := m.leaseFor(m.self)
	if lease > 0 {
		m.extend(m.now + lease)
	}
	m.respondedAt = m.leadership.confirmedAt
}

// removalsDue says that the last review has found members that must leave the table.
func (m *Member) removalsDue() bool { return len(m.leadership.staying) < len(m.known.Members) }

// review is what the coordinator finds when it looks at all members.
type review struct {
	adopted   bool     // all members have the table
	handedOff bool     // and none has hand-offs to deliver
	ready     bool     // all who stay have the table
	leaves    bool     // members want to leave and are not marked: see gatherLeaves
	lapsed    []string // see Table.Lapsed
}

// review looks at all members and fills leadership.staying.
func (m *Member) review() review {
	l, st := m.leadership, m.known
	r := review{adopted: true, handedOff: true, ready: true}
	l.staying = l.staying[:0]
	for _, e := range st.Members {
		c := m.contact(e.Peer)
		sameIncarnation := c.id == e.id
		acked := sameIncarnation && c.last.cluster == st.Cluster && c.last.acked == st.Epoch
		handedOff := acked && !c.last.moving
		r.adopted = r.adopted && acked
		r.handedOff = r.handedOff && handedOff
		if !m.onTime(c) && m.due(l.electedAt, m.beat) {
			m.probe(e.Peer)
		}
		switch {
		case c.diedAt != 0: // it goes at once
		case e.Leaving && handedOff && !st.votes(e): // it goes in good order
		case c.incarnation > e.incarnation || m.expired(c): // it goes because it has begun anew, or is silent
			r.lapsed = append(r.lapsed, e.Name)
		default:
			l.staying = append(l.staying, e)
			r.ready = r.ready && acked
			if c.last.leaving && !e.Leaving {
				r.leaves = true
			}
		}
	}
	r.leaves = m.gatherLeaves(r.leaves)
	return r
}

// gatherLeaves says whether it is time to mark the members that want to leave. It waits for leaveWait, so that members
// that are stopped together leave in one table. Otherwise each would first get the keys of the others.
func (m *Member) gatherLeaves(wanted bool) (due bool) {
	l := m.leadership
	if !wanted {
		l.leaveSeen = 0
		return false
	}
	l.leaveSeen = cmp.Or(l.leaveSeen, m.now)
	eachHasAllKeys := len(m.known.Members) <= 2 // as the owner or as the backup
	beatIsTooSlow := m.beat > leaveWait         // the next review would come too late
	return eachHasAllKeys || beatIsTooSlow || m.since(l.leaveSeen) >= leaveWait
}

// expired says that the lease of c is over, and that c had the time to ask for another one.
func (m *Member) expired(c *contact) bool {
	l := m.leadership
	leaseOver := m.since(max(c.renewedAt, l.inheritedAt)) > m.expiry
	couldRenew := m.since(max(l.electedAt, m.resumedAt)) > 2*m.tick
	return leaseOver && couldRenew
}

// publish tells all members of a new state or coordinator, and of a change of Adopted or HandedOff.
func (m *Member) publish(r review) {
	l, st := m.leadership, m.known
	statusIsCurrent := m.status.Adopted && m.status.HandedOff == r.handedOff
	newStatus := r.adopted && !statusIsCurrent
	newState := l.published != st
	if newStatus {
		m.status.Adopted, m.status.HandedOff = true, r.handedOff
	}
	if !newStatus && !newState {
		return
	}
	receivers := slices.Concat(st.Members, l.joiners)
	for _, e := range st.Previous {
		if newState && !st.has(e) { // a member that was removed must hear of it
			receivers = append(receivers, e)
		}
	}
	l.published = st
	for _, e := range receivers {
		if c := m.contact(e.Peer); c.diedAt == 0 {
			m.respond(c)
		}
	}
}
