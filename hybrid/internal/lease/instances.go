package lease

import (
	"maps"
	"slices"
)

// An instance owns nothing and does not vote, so no invariant of this package concerns it. The state lists such
// members beside the View, and they come and go without a new epoch. Nobody waits for their acknowledgments.
//
// They request leases like all others, but a lease only says that the cluster still counts them. Nothing fails over
// when one dies, so their leases last 4 s and are renewed every 1.2 s (see InstancePace). A short stall of an
// application therefore does not change the state.
//
// There may be a thousand of them, so a join must not send the list anywhere. An instance gets the state
// without the list, and a Census in each response. Raft's log holds only the changes of the list.

// Census is all that an instance knows about the others.
type Census struct {
	Members   int // the number of instances
	Place     int // of this process among them, from 1 in the order of names; 0: it is not one of them
	Connected int // only if Place is 0: the instances that a stateful one sees, members or not
}

// isMember reports whether this process is a member of either kind. It must have a cluster.
func (m *Machine) isMember() bool { return m.known.has(m.self) || m.census.Place > 0 }

// censusFor returns the Census of an instance.
func (m *Machine) censusFor(e Entry) Census {
	var members []Entry
	if m.known != nil {
		members = m.known.instances
	}
	if i, ok := search(members, e.Name); ok && members[i].id == e.id {
		return Census{Members: len(members), Place: i + 1}
	}
	return Census{Members: len(members), Connected: m.gossip.Instances}
}

// noteCensus applies the Census in a message, unless it is about another cluster, an older state or an earlier
// incarnation.
func (m *Machine) noteCensus(msg *message) {
	isForThis := m.cfg.IsInstance && msg.kind == kindResponse && msg.echo >= m.incarnatedAt
	switch {
	case !isForThis:
	case m.known == nil:
		m.status.Census.Connected = max(m.status.Census.Connected, msg.census.Connected)
	case m.inSameCluster(msg) && msg.index >= m.censusIndex:
		m.census, m.censusIndex = msg.census, msg.index
		m.updateStatus()
	}
}

// abridge updates m.abridged, unless only the instances have changed.
func (m *Machine) abridge() {
	st, old := *m.known, m.abridged
	if old != nil && old.Epoch == st.Epoch && slices.Equal(old.voters, st.voters) &&
		slices.Equal(old.outgoing, st.outgoing) {
		return
	}
	st.instances = nil
	m.abridged = m.wire.encodeState(st)
}

// lists reports whether this incarnation of e is a member of either kind.
func (st *state) lists(e Entry) bool { return st.has(e) || contains(st.instances, e) }

// serveInstance responds to an instance. What that process believes of a cluster is no evidence, so it cannot
// keep stateful processes from bootstrapping a new one.
func (m *Machine) serveInstance(c *contact, msg *message) {
	if msg.kind != kindRequest {
		return
	}
	fresh := msg.echo >= m.incarnatedAt && m.since(msg.echo) < InstancePace*m.ttl // as in receiveStatus
	c.note(msg, fresh, m.now)
	if l := m.leadership; l != nil && m.inSameCluster(msg) && fresh && c.isLatest(msg) {
		c.renewedAt, c.renewalClock = m.now, c.last.clock
		if !m.known.lists(c.Entry) {
			l.joiningInstances[c.Name] = c.Entry
		}
	}
	m.respond(c)
}

// changeInstances proposes the joins and removals of instances. Every member is told of each new state, so the
// changes of a deployment are gathered, for one tick of an instance at a time.
func (m *Machine) changeInstances() {
	l, st := m.leadership, m.known
	if !m.due(l.instancesChangedAt, InstancePace*m.tick) {
		return
	}
	isGone := func(e Entry) bool {
		c := m.contact(e.Peer)
		return c.last.leaving || m.since(max(c.renewedAt, l.electedAt, m.resumedAt)) > InstancePace*m.expiry
	}
	changes := map[string]Entry{}
	for _, e := range st.instances {
		if isGone(e) {
			e.Leaving = true
			changes[e.Name] = e
		}
	}
	// Only the holder of a name can send under it, so a joiner replaces an earlier process of its node.
	for _, e := range l.joiningInstances {
		if _, taken := search(st.Members, e.Name); !taken && !st.lists(e) && !isGone(e) {
			changes[e.Name] = e
		}
	}
	clear(l.joiningInstances)
	if len(changes) == 0 {
		return
	}
	next := *st
	next.instances = slices.SortedFunc(maps.Values(changes), byName)
	l.instancesChangedAt = m.now
	m.drive(func() { _ = m.voter.Propose(m.wire.encodeState(next).encoded) }) // the members keep asking
}

// withChanges returns the instances after a proposal. Each change replaces the member of its name, or removes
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
