package lease

import (
	"cmp"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

const (
	maxVoters = 51
	calmWait  = int64(time.Second) // how long joins and leaves wait for hand-offs
	leaveWait = int64(100 * time.Millisecond)
)

// office is what a coordinator knows. It ends with its term.
type office struct {
	elected   int64
	inherited int64 // no lease of a former coordinator counts from a later moment
	confirmed int64 // a majority of the voters took this member for the coordinator then, or later
	asked     int64 // for the last confirmation

	proposed   *Table
	published  *state
	changed    int64  // when the present table was published
	leaveSeen  int64  // since when a member wants to leave and is not marked; 0: none does
	balanced   *state // in this state the voters needed no change
	applicants []Entry
	staying    []Entry // the result of review, kept for its memory
}

func (m *Member) takeOffice(term uint64) {
	m.office = &office{elected: m.now, inherited: m.voter.vouched}
	if m.off == ruleOldLeases {
		m.office.inherited = 0
	}
	if term >= m.term {
		m.term, m.lead = term, m.self.Peer
	}
	m.confirm()
}

// confirm asks the voters whether this member still leads. The library answers only when the member has
// committed an entry of its own term, and so knows all that was agreed.
func (m *Member) confirm() {
	m.office.asked, m.voter.vouched = m.now, m.now
	m.voter.ReadIndex(encodeTime(m.now))
}

// coordinates says that the member has been confirmed, and has heard nothing of a successor.
func (m *Member) coordinates() bool {
	return m.office != nil && m.office.confirmed != 0 && m.lead == m.self.Peer && m.known.index == m.voter.agreed.index
}

// register notes a question that may earn a lease. It reports whether the question changes what can be planned.
func (m *Member) register(c *contact) bool {
	o, back := m.office, !m.punctual(c)
	c.renewed, c.stamp = m.now, c.last.clock
	if m.known.has(c.Entry) || slices.Contains(o.applicants, c.Entry) {
		return back
	}
	o.applicants = append(o.applicants, c.Entry)
	return true
}

func (m *Member) punctual(c *contact) bool { return m.since(c.renewed) <= m.tick*3/2 }

// grant returns the length of a lease for e, or zero.
func (m *Member) grant(e Entry) int64 {
	o := m.office
	if m.known.onlyVoter(m.self) {
		o.confirmed, m.voter.vouched = m.now, m.now
	}
	switch {
	case !m.known.has(e) || o.proposed != nil && !o.proposed.has(e):
		return 0
	case m.off == ruleConfirm:
		return m.ttl
	}
	return max(0, m.ttl-m.since(o.confirmed))
}

// coordinate publishes news and proposes one change. It reports whether that change is agreed already.
func (m *Member) coordinate() bool {
	o, st, own := m.office, m.known, m.contact(m.self.Peer)
	own.Entry, own.last = m.self, m.describe(kindQuestion)
	m.register(own)
	if lease := m.grant(m.self); lease > 0 {
		m.extend(m.now + lease)
	}
	m.served = o.confirmed
	if o.published == nil || o.published.Version != st.Version {
		o.changed = m.now
	}
	o.applicants = slices.DeleteFunc(o.applicants, func(e Entry) bool {
		return st.has(e) || m.ended(e) || m.since(m.contact(e.Peer).renewed) > 2*m.tick
	})
	r := m.review()
	m.publish(r)
	// A coordinator that is cut off takes all for silent. Its proposal could be agreed after the cut.
	if m.voter.busy() || m.status.Left || m.since(o.confirmed) > 4*m.tick {
		return false
	}
	// Removals are urgent. Otherwise the voters go first, so that a row of joins cannot keep them few.
	if len(o.staying) < len(st.Members) {
		_ = m.changeTable(r) || m.changeVoters(r)
	} else {
		_ = m.changeVoters(r) || m.changeTable(r)
	}
	return m.known != st
}

// review is what the coordinator finds when it looks at all members.
type review struct {
	adopted, calm bool // by all members
	ready         bool // all who stay have the table
	leaves        bool // members want to leave and are not marked: see gatherLeaves
	lapsed        []string
}

// review looks at all members and fills office.staying.
func (m *Member) review() review {
	o, st := m.office, m.known
	r := review{adopted: true, calm: true, ready: true}
	o.staying = o.staying[:0]
	for _, e := range st.Members {
		c := m.contact(e.Peer)
		acked := c.id == e.id && c.last.cluster == st.Cluster && c.last.acked == st.Version
		r.adopted, r.calm = r.adopted && acked, r.calm && acked && !c.last.moving
		if !m.punctual(c) && m.due(o.elected, m.beat) {
			m.probe(e.Peer)
		}
		switch {
		case c.died != 0:
		case e.Leaving && acked && !c.last.moving && !st.votes(e):
		case c.life > e.life || m.expired(c):
			r.lapsed = append(r.lapsed, e.Name)
		default:
			o.staying = append(o.staying, e)
			r.ready = r.ready && (acked || m.off == ruleOneChange)
			if c.last.leaving && !e.Leaving {
				r.leaves = true
			}
		}
	}
	r.leaves = m.gatherLeaves(r.leaves)
	return r
}

// gatherLeaves says whether the leaves are due, if some member wants to leave. Members that are stopped together leave
// in one table. Otherwise each would first get the keys of the others.
func (m *Member) gatherLeaves(wanted bool) (due bool) {
	o := m.office
	if !wanted {
		o.leaveSeen = 0
		return false
	}
	o.leaveSeen = cmp.Or(o.leaveSeen, m.now)
	bothHaveAll := len(m.known.Members) <= 2
	beatIsLate := m.beat > leaveWait
	return bothHaveAll || beatIsLate || m.since(o.leaveSeen) >= leaveWait
}

// expired says that the lease of c is over, and that c had the time to ask for another one.
func (m *Member) expired(c *contact) bool {
	o, expiry := m.office, m.expiry
	if m.off == ruleWaitForLease {
		expiry = 3 * m.tick
	}
	return m.since(max(c.renewed, o.inherited)) > expiry && m.since(max(o.elected, m.woke)) > 2*m.tick
}

// publish tells all members of a new state or coordinator, and of a change of Adopted or Calm.
func (m *Member) publish(r review) {
	o, st := m.office, m.known
	news := r.adopted && (!m.status.Adopted || m.status.Calm != r.calm)
	if news {
		m.status.Adopted, m.status.Calm = true, r.calm
	}
	if !news && o.published == st {
		return
	}
	audience := slices.Concat(st.Members, o.applicants)
	for _, e := range st.Before {
		if o.published != st && !st.has(e) {
			audience = append(audience, e)
		}
	}
	o.published = st
	for _, e := range audience {
		if c := m.contact(e.Peer); c.died == 0 {
			m.answer(c)
		}
	}
}

// changeTable proposes the next table if one is due, and reports whether it did.
func (m *Member) changeTable(r review) bool {
	o, st := m.office, m.known
	open := r.calm || m.since(o.changed) >= calmWait || !st.has(m.self)
	if !r.ready || len(o.staying) == len(st.Members) && !(open && (r.leaves || len(o.applicants) > 0)) {
		return false
	}
	members := slices.Clone(o.staying)
	if open {
		members = m.admit(members)
	}
	own, ok := search(members, m.self.Name)
	if !ok || len(members) == 1 && !st.onlyVoter(members[0]) { // nobody must be able to remove an only member
		return false
	}
	if !slices.ContainsFunc(members, stays) { // somebody must own the keys, best one who has some already
		if i := slices.IndexFunc(o.staying, stays); i >= 0 && m.marked() {
			own, _ = search(members, o.staying[i].Name)
		}
		members[own].Leaving = false
	}
	if slices.Equal(members, st.Members) {
		return false
	}
	next := *st
	next.Table = &Table{st.Cluster, st.Version + 1, members, st.Members, r.lapsed}
	m.drive(func() {
		if m.voter.Propose(m.wire.seal(next).encoded) == nil {
			o.proposed = next.Table
		}
	})
	return true
}

// admit marks the members that want to leave and adds the applicants. A name is free only after a table without it.
func (m *Member) admit(members []Entry) []Entry {
	for i, e := range members {
		members[i].Leaving = e.Leaving || m.contact(e.Peer).last.leaving
	}
	for _, e := range m.office.applicants {
		last := &m.contact(e.Peer).last
		_, held := search(m.known.Members, e.Name)
		i, taken := search(members, e.Name)
		if !held && !taken && last.version == m.known.Version && (!last.leaving || e == m.self) {
			members = slices.Insert(members, i, e)
		}
	}
	return members
}

// marked says that this member is Leaving, or that another process has its name in the table.
func (m *Member) marked() bool {
	i, ok := search(m.known.Members, m.self.Name)
	return ok && m.known.Members[i] != m.self
}

// candidates returns the other members that may vote, the best first: punctual ones, and of these the voters.
func (m *Member) candidates() []Entry {
	var voters, others, late []Entry
	for _, e := range m.office.staying {
		switch votes, punctual := m.known.votes(e), m.punctual(m.contact(e.Peer)); {
		case e.Leaving || e.Name == m.self.Name:
		case votes && punctual:
			voters = append(voters, e)
		case punctual:
			others = append(others, e)
		case votes:
			late = append(late, e)
		}
	}
	// If one voter too many is left after a crash, the one that was heard longest ago may be dead too.
	slices.SortStableFunc(voters, func(a, b Entry) int {
		return cmp.Compare(m.contact(b.Peer).renewed, m.contact(a.Peer).renewed)
	})
	// Ids are random. A deployment would end neighbours by name or age together.
	slices.SortFunc(others, func(a, b Entry) int { return cmp.Compare(a.id, b.id) })
	return slices.Concat(voters, others, late)
}

// changeVoters lets an odd number of members vote, and hands over the office of a coordinator that leaves.
// It reports whether it called the library.
func (m *Member) changeVoters(r review) bool {
	o, st := m.office, m.known
	if !r.ready || o.balanced == st && len(o.staying) == len(st.Members) {
		return false
	}
	odd := func(n int) int { return min(n-1+n%2, maxVoters) }
	want := append([]Entry{m.self}, m.candidates()...)
	switch {
	case !m.marked() || len(want) == 1:
		want = want[:odd(len(want))]
	case st.votes(want[1]):
		m.drive(func() { m.voter.TransferLeader(want[1].id) })
		return true
	default:
		want = want[:1+odd(len(want)-1)]
	}
	add := missing(want, st.voters, raftpb.ConfChangeAddNode)
	remove := missing(st.voters, want, raftpb.ConfChangeRemoveNode)
	if len(add)+len(remove) == 0 {
		if len(want) == odd(len(st.Members)) && !m.marked() {
			o.balanced = st
		}
		return false
	}
	if len(add) > 0 && !r.adopted {
		return false
	}
	m.drive(func() { _ = m.voter.ProposeConfChange(&raftpb.ConfChangeV2{Changes: append(add, remove...)}) })
	return true
}

// missing returns a change for each of the entries that others lacks.
func missing(entries, others []Entry, kind raftpb.ConfChangeType) (changes []*raftpb.ConfChangeSingle) {
	for _, e := range entries {
		if _, ok := withID(e.id, others); !ok {
			changes = append(changes, &raftpb.ConfChangeSingle{Type: kind.Enum(), NodeId: new(e.id)})
		}
	}
	return changes
}
