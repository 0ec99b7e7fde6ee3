package lease

import (
	"cmp"
	"slices"
)

// reached says that most hosts have answered or refused, and that gossip had time to name those who answered.
func (m *Member) reached() bool { return m.view.Reached && m.since(m.reachedAt) >= m.patience*2/3 }

func (m *Member) graceOver() bool {
	return m.view.Grace >= 0 && m.since(m.alive) > max(int64(m.view.Grace), 2*m.ttl)
}

func (m *Member) present(c *contact) bool { return c.died == 0 && m.since(c.heard) < m.ttl }

// seek looks for a cluster, and founds one if there is none.
func (m *Member) seek() {
	if founder := m.chooseFounder(); founder != m.founder || m.due(m.looked, m.tick) {
		m.founder, m.looked = founder, m.now
		for _, p := range m.view.Peers { // only the founder needs to hear everybody all the time
			c := m.contact(p)
			if founder == m.self.id || founder == c.id || c.last.cluster != 0 || c.heard < m.began {
				m.ask(p)
			}
		}
	}
	if m.founder != m.self.id || m.leaveAt != 0 || m.since(m.alive) < m.patience/2 {
		return
	}
	members, ok := m.canvass()
	oldLeasesOver := m.self.life == 0 || m.since(m.began) > m.expiry
	if ok && oldLeasesOver && m.since(m.alive) >= m.patience && 2*len(members) > m.cfg.Expect {
		m.found(members)
	}
}

// chooseFounder returns the eldest process in reach, or zero if a member of a cluster is in reach.
// Even a member without a lease counts: it may be the last one, and go on.
func (m *Member) chooseFounder() uint64 {
	eldest, started := m.self, m.cfg.Started
	for _, p := range m.view.Peers {
		switch c := m.contact(p); {
		case !m.present(c):
		case c.last.cluster != 0:
			return 0
		case !c.last.leaving && cmp.Or(cmp.Compare(c.last.started, started), byName(c.Entry, eldest)) < 0:
			eldest, started = c.Entry, c.last.started
		}
	}
	return eldest.id
}

// canvass returns the members of a first table, and whether enough is known of all others to found a cluster.
func (m *Member) canvass() (members []Entry, ok bool) {
	members = []Entry{m.self}
	reached, silent := m.reached(), 0
	for _, p := range m.view.Peers {
		switch c := m.contact(p); {
		case c.died != 0 || c.last.leaving && c.last.cluster == 0:
		case !m.present(c):
			silent++
			m.probe(p)
		case c.last.founder != m.self.id: // it hears somebody whom this process does not hear
			return nil, false
		default:
			members, reached = append(members, c.Entry), reached || c.last.reached
		}
	}
	for _, e := range m.former {
		if e.Peer != m.self.Peer && m.contact(e.Peer).died == 0 && !slices.Contains(m.view.Peers, e.Peer) {
			silent++
			m.probe(e.Peer)
		}
	}
	heard := silent == 0 || silent < len(members) && m.since(m.alive) > 4*m.patience
	return members, reached && heard || m.waited || m.graceOver() || m.off == ruleReached
}

// found begins a cluster with this process as its only voter.
func (m *Member) found(members []Entry) {
	slices.SortFunc(members, byName)
	m.learn(m.wire.seal(state{
		Table:   &Table{Cluster: m.self.id, Version: 1, Members: members},
		founded: m.cfg.Started + m.since(origin), index: 1, voters: []Entry{m.self},
	}))
	m.drive(func() {
		m.startVoter(m.known)
		check(m.voter.Campaign())
	})
}

// beginAnew gives up the cluster, the lease and the vote. The caller keeps the table until there is another one.
func (m *Member) beginAnew() {
	former := m.former
	if m.admitted {
		former = m.known.Members
	}
	m.membership = membership{self: newEntry(m.self.Peer, m.self.life+1), began: m.now, alive: m.now, former: former}
	m.status.Voters = nil
}

// meet takes a sign of a living cluster. The process joins it, unless its own cluster lives and is the elder one.
func (m *Member) meet(n *message) {
	own := m.known
	if own == nil || own.Cluster == n.cluster {
		m.alive, m.waited = m.now, false
	}
	if own != nil && own.Cluster == n.cluster || n.body == nil || m.leaveAt != 0 {
		return
	}
	st := m.wire.open(n.body, n.cluster)
	if st == nil {
		return
	}
	if own != nil {
		elder := cmp.Or(cmp.Compare(st.founded, own.founded), cmp.Compare(st.Cluster, own.Cluster)) < 0
		if !elder && m.since(max(m.alive, m.woke)) < m.ttl+m.patience {
			return
		}
		m.beginAnew()
	}
	m.learn(st)
}

// survive looks for proofs of death while no leases come, and gives up a cluster that has ended.
func (m *Member) survive() {
	silence := m.since(m.served)
	leadDead := m.lead != m.self.Peer && m.contact(m.lead).died != 0
	if silence <= m.tick+m.beat && m.now < m.until && !leadDead {
		m.lastSince = 0
		return
	}
	if silence > m.tick+m.beat {
		m.probe(m.lead)
	}
	if leadDead || silence > 2*m.tick {
		m.probeSome(m.known.voters)
		m.probeSome(m.known.outgoing)
	}
	lost := m.majorityLost()
	if lost {
		m.probeSome(m.known.Members)
	}
	if !lost || !m.othersDead() {
		m.lastSince = 0
	} else if m.lastSince == 0 && (m.now < m.until || m.off == ruleLastLeased) {
		m.lastSince = m.now // the lease shows that there is no voter of whom this member does not know
	}
	switch {
	case m.lastSince != 0:
		if m.since(m.lastSince) > m.expiry || m.off == ruleLastWaits { // an unknown newcomer may have had a lease
			m.beginAnew()
			m.found([]Entry{m.self})
			m.react(true)
		}
	case m.since(max(m.alive, m.woke)) < m.ttl:
	case lost || !m.admitted:
		m.beginAnew()
		m.alive -= m.ttl // so much of its patience is used up
	case m.graceOver():
		m.beginAnew()
		m.waited = true
	}
}

// probeSome probes the silent ones among eight entries. The next tick takes the next eight.
func (m *Member) probeSome(entries []Entry) {
	const batch = 8
	n := int64(len(entries))
	for i := range min(batch, n) {
		if p := entries[(m.now/m.tick*batch+i)%n].Peer; m.since(m.contact(p).heard) > m.tick {
			m.probe(p)
		}
	}
}

// majorityLost says that the voters can never agree again.
func (m *Member) majorityLost() bool {
	lost := func(voters []Entry) bool {
		n := 0
		for _, e := range voters {
			if m.ended(e) {
				n++
			}
		}
		return n > 0 && 2*n >= len(voters)
	}
	st := m.known
	if lost(st.voters) || lost(st.outgoing) {
		return true
	}
	// The own log may lag behind what the member was told, and an election goes by the log.
	v := m.voter
	return v != nil && v.agreed != nil && st.votes(m.self) && (lost(v.agreed.voters) || lost(v.agreed.outgoing))
}

func (m *Member) othersDead() bool {
	lives := func(e Entry) bool { return e.Peer != m.self.Peer && m.contact(e.Peer).died == 0 }
	return !slices.ContainsFunc(slices.Concat(m.known.Members, m.known.voters, m.known.outgoing), lives)
}
