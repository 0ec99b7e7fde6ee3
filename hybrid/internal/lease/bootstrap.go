package lease

import (
	"cmp"
	"slices"
)

// reached says that most hosts have answered or refused, and that gossip had time to name those who answered.
func (m *Member) reached() bool {
	return m.gossip.Reached && m.since(m.reachedAt) >= m.bootstrapAfter*2/3
}

// graceOver says that the process has waited long enough for a cluster that gives leases.
func (m *Member) graceOver() bool {
	return m.gossip.Grace >= 0 && m.since(m.clusterSeenAt) > max(int64(m.gossip.Grace), 2*m.ttl)
}

// present says that messages have lately passed to c and back.
func (m *Member) reachable(c *contact) bool { return c.diedAt == 0 && m.since(c.lastContact) < m.ttl }

// seekCluster looks for a cluster, and founds one if there is none.
func (m *Member) seekCluster() {
	if founder := m.chooseFounder(); founder != m.founder || m.due(m.polledAt, m.tick) {
		m.founder, m.polledAt = founder, m.now
		for _, p := range m.gossip.Peers { // only the founder needs to hear everybody all the time
			c := m.contact(p)
			eitherIsFounder := founder == m.self.id || founder == c.id
			inCluster := c.last.cluster != 0
			neverReached := c.lastContact < m.incarnatedAt
			if eitherIsFounder || inCluster || neverReached {
				m.request(p)
			}
		}
	}
	if m.founder != m.self.id || m.leaveAt != 0 || m.since(m.clusterSeenAt) < m.bootstrapAfter/2 {
		return
	}
	members, ok := m.firstMembers()
	oldLeasesOver := m.self.incarnation == 0 || m.since(m.incarnatedAt) > m.expiry
	waitedEnough := m.since(m.clusterSeenAt) >= m.bootstrapAfter
	majority := 2*len(members) > m.cfg.Expect
	if ok && oldLeasesOver && waitedEnough && majority {
		m.bootstrap(members)
	}
}

// chooseFounder returns the oldest process in reach, or zero if a member of a cluster is in reach.
// Even a member without a lease counts: it may be the last one, and go on.
func (m *Member) chooseFounder() uint64 {
	oldest, started := m.self, m.cfg.Started
	for _, p := range m.gossip.Peers {
		c := m.contact(p)
		older := cmp.Or(cmp.Compare(c.last.started, started), byName(c.Entry, oldest)) < 0
		switch {
		case !m.reachable(c):
		case c.last.cluster != 0:
			return 0
		case older && !c.last.leaving:
			oldest, started = c.Entry, c.last.started
		}
	}
	return oldest.id
}

// firstMembers returns the members of a first table. ok says that enough is known of all others to found a cluster.
func (m *Member) firstMembers() (members []Entry, ok bool) {
	members = []Entry{m.self}
	reached, unresponsive := m.reached(), 0
	for _, p := range m.gossip.Peers {
		c := m.contact(p)
		stopsWithoutCluster := c.last.leaving && c.last.cluster == 0
		switch {
		case c.diedAt != 0 || stopsWithoutCluster:
		case !m.reachable(c):
			unresponsive++
			m.probe(p)
		case c.last.founder != m.self.id: // it hears somebody whom this process does not hear
			return nil, false
		default:
			members = append(members, c.Entry)
			reached = reached || c.last.reached
		}
	}
	for _, e := range m.former {
		if e.Peer != m.self.Peer && m.contact(e.Peer).diedAt == 0 && !slices.Contains(m.gossip.Peers, e.Peer) {
			unresponsive++
			m.probe(e.Peer)
		}
	}
	// A silent process may be in a cluster behind a cut. A silent minority is waited for only some time.
	minorityTimedOut := unresponsive < len(members) && m.since(m.clusterSeenAt) > 4*m.bootstrapAfter
	knowsEnough := unresponsive == 0 || minorityTimedOut
	noOtherCluster := reached && knowsEnough
	return members, noOtherCluster || m.waitedGrace || m.graceOver()
}

// found begins a cluster with this process as its only voter.
func (m *Member) bootstrap(members []Entry) {
	slices.SortFunc(members, byName)
	m.learn(m.wire.encodeState(state{
		View:      &View{Cluster: m.self.id, Epoch: 1, Members: members, seniority: new(View).seniorityAfter(members)},
		createdAt: m.cfg.Started + m.since(origin), index: 1, voters: []Entry{m.self},
	}))
	m.drive(func() {
		m.startVoter(m.known)
		check(m.voter.Campaign())
	})
}

// beginAnew gives up the cluster, the lease and the vote. The caller keeps the table until there is another one.
func (m *Member) reincarnate() {
	former := m.former
	if m.admitted {
		former = m.known.Members
	}
	self := newEntry(m.self.Peer, m.self.incarnation+1)
	self.Zone = m.cfg.Zone
	m.incarnationState = incarnationState{self: self, incarnatedAt: m.now, clusterSeenAt: m.now, former: former}
	m.status.Voters = nil
}

// meet takes a sign of a living cluster. The process joins it, unless its own cluster lives and is the older one.
func (m *Member) noteCluster(n *message) {
	own := m.known
	sameCluster := own != nil && own.Cluster == n.cluster
	if own == nil || sameCluster {
		m.clusterSeenAt, m.waitedGrace = m.now, false
	}
	if sameCluster || n.body == nil || m.leaveAt != 0 {
		return
	}
	st := m.wire.decodeState(n.body, n.cluster)
	if st == nil {
		return
	}
	if own != nil {
		older := cmp.Or(cmp.Compare(st.createdAt, own.createdAt), cmp.Compare(st.Cluster, own.Cluster)) < 0
		ownLives := m.since(max(m.clusterSeenAt, m.resumedAt)) < m.ttl+m.bootstrapAfter
		if !older && ownLives {
			return
		}
		m.reincarnate()
	}
	m.learn(st)
}
