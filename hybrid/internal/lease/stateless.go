package lease

import (
	"maps"
	"slices"
)

// A stateless member owns nothing and does not vote, so no invariant of this package concerns it. The state lists such
// members beside the View, and they come and go without a new epoch. Nobody waits for their acknowledgments.
//
// They request leases like all others, but a lease only says that the cluster still counts them. Nothing fails over
// when one dies, so their leases last 4 s and are renewed every 1.2 s (see StatelessPace). A short stall of an
// application therefore does not change the state.
//
// There may be a thousand of them, so a join must not send the list anywhere. A stateless process gets the state
// without the list, and a Census in each response. Raft's log holds only the changes of the list.

// Census is all that a stateless process knows about the others.
type Census struct {
	Members   int // the number of stateless members
	Place     int // of this process among them, from 1 in the order of names; 0: it is not one of them
	Connected int // only if Place is 0: the stateless processes that a stateful one sees, members or not
}

// isMember reports whether this process is a member of either kind. It must have a cluster.
func (m *Machine) isMember() bool { return m.known.has(m.self) || m.census.Place > 0 }

// censusFor returns the Census of a stateless process.
func (m *Machine) censusFor(e Entry) Census {
	var members []Entry
	if m.known != nil {
		members = m.known.stateless
	}
	if i, ok := search(members, e.Name); ok && members[i].id == e.id {
		return Census{Members: len(members), Place: i + 1}
	}
	return Census{Members: len(members), Connected: m.gossip.Stateless}
}

// noteCensus applies the Census in a message, unless it is about another cluster, an older state or an earlier
// incarnation.
func (m *Machine) noteCensus(msg *message) {
	isForThis := m.cfg.Stateless && msg.kind == kindResponse && msg.echo >= m.incarnatedAt
	switch {
	case !isForThis:
	case m.known == nil:
		m.status.Census.Connected = max(m.status.Census.Connected, msg.census.Connected)
	case m.inSameCluster(msg) && msg.index >= m.censusIndex:
		m.census, m.censusIndex = msg.census, msg.index
		m.updateStatus()
	}
}

// abridge updates m.abridged, unless only the stateless members have changed.
func (m *Machine) abridge() {
	st, old := *m.known, m.abridged
	if old != nil && old.Epoch == st.Epoch && slices.Equal(old.voters, st.voters) &&
		slices.Equal(old.outgoing, st.outgoing) {
		return
	}
	st.stateless = nil
	m.abridged = m.wire.encodeState(st)
}

// lists reports whether this incarnation of e is a member of either kind.
func (st *state) lists(e Entry) bool { return st.has(e) || contains(st.stateless, e) }

// serveStateless responds to a stateless process. What that process believes of a cluster is no evidence, so it cannot
// keep stateful processes from bootstrapping a new one.
func (m *Machine) serveStateless(c *contact, msg *message) {
	if msg.kind != kindRequest {
		return
	}
	fresh := msg.echo >= m.incarnatedAt && m.since(msg.echo) < StatelessPace*m.ttl // as in receiveStatus
	c.note(msg, fresh, m.now)
	if l := m.leadership; l != nil && m.inSameCluster(msg) && fresh && c.isLatest(msg) {
		c.renewedAt, c.renewalClock = m.now, c.last.clock
		if !m.known.lists(c.Entry) {
			l.statelessJoiners[c.Name] = c.Entry
		}
	}
	m.respond(c)
}

// changeStateless proposes the joins and removals of stateless members. Every member is told of each new state, so the
// changes of a deployment are gathered, for one tick of a stateless member at a time.
func (m *Machine) changeStateless() {
	l, st := m.leadership, m.known
	if !m.due(l.statelessChangedAt, StatelessPace*m.tick) {
		return
	}
	isGone := func(e Entry) bool {
		c := m.contact(e.Peer)
		return c.last.leaving || m.since(max(c.renewedAt, l.electedAt, m.resumedAt)) > StatelessPace*m.expiry
	}
	changes := map[string]Entry{}
	for _, e := range st.stateless {
		if isGone(e) {
			e.Leaving = true
			changes[e.Name] = e
		}
	}
	// Only the holder of a name can send under it, so a joiner replaces an earlier process of its node.
	for _, e := range l.statelessJoiners {
		if _, taken := search(st.Members, e.Name); !taken && !st.lists(e) && !isGone(e) {
			changes[e.Name] = e
		}
	}
	clear(l.statelessJoiners)
	if len(changes) == 0 {
		return
	}
	next := *st
	next.stateless = slices.SortedFunc(maps.Values(changes), byName)
	l.statelessChangedAt = m.now
	m.drive(func() { _ = m.voter.Propose(m.wire.encodeState(next).encoded) }) // the members keep asking
}

// withChanges returns the stateless members after a proposal. Each change replaces the member of its name, or removes
// that member if the change is marked as Leaving.
func withChanges(members, changes []Entry) []Entry {
	members = slices.Clone(members)
	for _, e := range changes {
		if i, found := search(members, e.Name); found {
			members[i] = e
		} else {
			members = slices.Insert(members, i, e)
		}
	}
	return slices.DeleteFunc(members, func(e Entry) bool { return e.Leaving })
}
