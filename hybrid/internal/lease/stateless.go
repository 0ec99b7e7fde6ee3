package lease

import "slices"

// A stateless member owns nothing and does not vote, so no invariant of this package concerns it. The state lists such
// members beside the View, and they come and go without a new epoch. Nobody waits for their acknowledgments.
//
// They request leases like all others, but a lease only says that the cluster still counts them. Nothing fails over
// when one dies, so they can renew less often, and a short stall of an application does not change the state.

// statelessPace is the factor by which the tick of a stateless member, and with it the lease, is longer.
const statelessPace = 4

// lists reports whether this incarnation of e is a member of either kind.
func (st *state) lists(e Entry) bool { return st.has(e) || contains(st.stateless, e) }

// serveStateless responds to a stateless process. What that process believes of a cluster is no evidence, so it cannot
// keep stateful processes from bootstrapping a new one.
func (m *Member) serveStateless(c *contact, msg *message) {
	if msg.kind != kindRequest {
		return
	}
	fresh := msg.echo >= m.incarnatedAt && m.since(msg.echo) < statelessPace*m.ttl // as in receiveStatus
	c.note(msg, fresh, m.now)
	if l := m.leadership; l != nil && m.inSameCluster(msg) && fresh && c.isLatest(msg) {
		c.renewedAt, c.renewalClock = m.now, c.last.clock
		if !m.known.lists(c.Entry) {
			l.statelessJoiners[c.Name] = c.Entry
		}
	}
	m.respond(c)
}

// changeStateless proposes the joins and removals of stateless members. Every member receives each new state in full,
// so the changes of a deployment are gathered, for one renewal period at a time.
func (m *Member) changeStateless() {
	l, st := m.leadership, m.known
	if !m.due(l.statelessChangedAt, statelessPace*m.tick) {
		return
	}
	// Only the holder of a name can send under it, so a joiner replaces an earlier process of its node.
	members := slices.DeleteFunc(slices.Clone(st.stateless), func(e Entry) bool {
		_, replaced := l.statelessJoiners[e.Name]
		return replaced
	})
	for _, e := range l.statelessJoiners {
		if _, taken := search(st.Members, e.Name); !taken {
			members = append(members, e)
		}
	}
	clear(l.statelessJoiners)
	members = slices.DeleteFunc(members, func(e Entry) bool {
		c := m.contact(e.Peer)
		return c.last.leaving || m.since(max(c.renewedAt, l.electedAt, m.resumedAt)) > statelessPace*m.expiry
	})
	slices.SortFunc(members, byName)
	if slices.Equal(members, st.stateless) {
		return
	}
	next := *st
	next.stateless = members
	l.statelessChangedAt = m.now
	m.drive(func() { _ = m.voter.Propose(m.wire.encodeState(next).encoded) }) // the members keep asking
}
