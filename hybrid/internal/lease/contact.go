package lease

import (
	"bytes"
	"maps"
	"slices"
)

// contact is what a member knows of another process. The coordinator keeps one of itself too.
type contact struct {
	Entry
	last    message // its newest question or answer
	heardAt int64   // when it last showed that messages pass in both directions
	diedAt  int64   // when the proof of its death came; 0: there is none

	renewedAt    int64 // when its last question to this coordinator came; no lease counts from a later moment
	renewalClock int64 // its own clock in that question

	probedAt  int64  // when it was last probed
	probes    int64  // since it was last heard
	sentAt    int64  // when it was last sent a large state
	sentIndex uint64 // of that state
	usedAt    int64  // see sweep
}

// keepContactTicks is how long an unused contact stays at least.
const keepContactTicks = 300

// contact finds or makes the contact of a process.
func (m *Member) contact(p Peer) *contact {
	c := m.contacts[p]
	if c == nil {
		c = &contact{Entry: newEntry(p, 0)}
		m.contacts[p] = c
	}
	c.usedAt = m.now
	return c
}

// sweep forgets the processes that have not mattered for a while.
func (m *Member) sweep() {
	if m.since(m.sweptAt) < keepContactTicks*m.tick {
		return
	}
	keep := m.former
	if st := m.known; st != nil {
		keep = slices.Concat(st.Members, st.voters, st.outgoing)
	}
	for _, e := range keep {
		m.contact(e.Peer)
	}
	maps.DeleteFunc(m.contacts, func(_ Peer, c *contact) bool { return c.usedAt < m.sweptAt })
	m.sweptAt = m.now
}

// ended says that e will neither decide nor vote again: its process is dead or has begun anew.
func (m *Member) ended(e Entry) bool {
	if e.Peer == m.self.Peer {
		return e.incarnation < m.self.incarnation
	}
	c := m.contact(e.Peer)
	return c.diedAt != 0 || c.incarnation > e.incarnation
}

// probe asks for a proof of death: every tick at first, then less often.
func (m *Member) probe(p Peer) {
	if p == m.self.Peer || p.Process == 0 {
		return
	}
	c := m.contact(p)
	period := m.tick * min(1+c.probes/5, 5)
	if c.diedAt == 0 && m.due(c.probedAt, period) {
		c.probedAt = m.now
		c.probes++
		m.cfg.Probe(p)
	}
}

// describe returns what this process tells of itself.
func (m *Member) describe(kind uint64) message {
	m.seq++
	n := message{kind: kind, seq: m.seq, clock: m.now, leaving: m.leaveAt != 0, moving: m.moving}
	st := m.known
	if st == nil {
		n.started = m.cfg.Started
		n.founder = m.founder
		n.reached = m.reached()
		return n
	}
	n.cluster = st.Cluster
	n.index = st.index
	n.version = st.Version
	n.term = m.term
	n.coordinates = m.coordinates()
	n.givesLeases = m.now < m.leaseEnd && m.since(m.answeredAt) < 3*m.tick
	n.adopted, n.handedOff = m.status.Adopted, m.status.HandedOff
	if m.acked != nil && m.acked.Cluster == st.Cluster {
		n.acked = m.acked.Version
	}
	return n
}

func (m *Member) send(to Peer, n *message) {
	if to.Name == m.self.Name {
		return
	}
	n.process = m.self.Process
	n.incarnation = m.self.incarnation
	n.to = to.Process
	m.wire.write()
	m.wire.message(n)
	m.cfg.Send(to.Name, bytes.Clone(m.wire.out.Bytes()))
}

// ask sends a question. A question to the coordinator asks for a lease.
func (m *Member) ask(p Peer) {
	if p.Process == 0 || p == m.self.Peer {
		return
	}
	if p == m.lead {
		m.askedAt = m.now
	}
	n := m.describe(kindQuestion)
	n.echo = m.contact(p).last.clock
	m.send(p, &n)
}

// answer sends c what it lacks: a lease, the coordinator's name, the state.
func (m *Member) answer(c *contact) {
	n := m.describe(kindAnswer)
	n.echo = c.last.clock
	if n.coordinates && c.renewalClock == n.echo {
		n.lease = m.grant(c.Entry)
	}
	sameCluster := c.last.cluster == n.cluster
	if !sameCluster || c.last.term < n.term {
		n.lead = m.lead
	}
	behind := sameCluster && c.last.index < n.index
	mayJoin := !sameCluster && n.givesLeases
	if behind || mayJoin {
		n.body = m.known.encoded
	}
	if len(n.body) > smallState {
		short := n // the lease must not wait for a stream
		short.body = nil
		m.send(c.Peer, &short)
		justSent := c.sentIndex == n.index && m.since(c.sentAt) < 2*m.tick
		if justSent {
			return
		}
		c.sentIndex, c.sentAt = n.index, m.now
	}
	m.send(c.Peer, &n)
}

// Receive takes a message of another Member. It keeps nothing of msg, and ignores what it cannot read.
func (m *Member) Receive(now int64, from string, msg []byte) {
	m.advance(now)
	var n message
	m.wire.read(msg)
	m.wire.message(&n)
	m.wire.in.Reset(nil)
	forThisProcess := n.to == m.self.Process && n.echo <= m.now
	fromAnotherNode := n.process != 0 && from != "" && from != m.self.Name
	if m.wire.bad() || !forThisProcess || !fromAnotherNode {
		return
	}
	c := m.contact(Peer{from, n.process})
	switch {
	case n.incarnation < c.incarnation:
		return
	case n.incarnation > c.incarnation:
		*c = contact{Entry: newEntry(c.Peer, n.incarnation), diedAt: c.diedAt, usedAt: m.now}
	}
	if n.kind != kindRaft {
		news := m.hear(c, &n)
		m.react(news)
	} else if m.known != nil && n.cluster == m.known.Cluster {
		news := m.step(c.Entry, n.body)
		m.react(news)
	}
}

// hear takes a question or an answer. It reports whether a coordinator would find news in it.
func (m *Member) hear(c *contact, n *message) (news bool) {
	// A fresh message repeats a recent clock of this incarnation. That proves that both directions work.
	fresh := n.echo >= m.beganAt && m.since(n.echo) < m.ttl
	newest := n.seq > c.last.seq
	wasSilent := m.since(c.heardAt) > 3*m.tick
	ledThisTerm := c.last.coordinates && n.term <= c.last.term
	justElected := newest && n.coordinates && !ledThisTerm
	if fresh {
		c.heardAt, c.probes = m.now, 0
	}
	if n.echo > c.diedAt { // it has heard this process after the proof, so the proof was wrong
		c.diedAt = 0
	}
	if newest {
		news = wasSilent || n.changedSince(&c.last)
		c.last = *n
		c.last.body = nil
	}
	known, term := m.known, m.term
	if n.givesLeases && fresh && c.diedAt == 0 {
		m.meet(n)
	}
	sameCluster := m.known != nil && n.cluster == m.known.Cluster
	if sameCluster {
		m.follow(c, n)
	}
	if n.kind == kindQuestion {
		mayEarnLease := sameCluster && fresh && n.seq == c.last.seq
		if mayEarnLease && m.leadership != nil {
			news = m.register(c) || news
		}
		m.answer(c)
	}
	learned := m.known != known || m.term != term
	isBack := fresh && wasSilent
	switch {
	case learned:
		m.ask(m.lead)
	case c.Peer == m.lead && isBack, c.Peer == m.lead && justElected:
		m.ask(m.lead)
	case m.known == nil && n.givesLeases && n.kind == kindQuestion: // the answer brings the state of that cluster
		m.ask(c.Peer)
	}
	return news
}

// changedSince says that the sender has changed in a way that concerns the coordinator's plans.
func (n *message) changedSince(old *message) bool {
	progressed := n.index != old.index || n.acked != old.acked || n.term != old.term
	return progressed || n.moving != old.moving || n.leaving != old.leaving
}

// follow takes what a member of the same cluster says.
func (m *Member) follow(c *contact, n *message) {
	if n.body != nil && n.index > m.known.index {
		m.learn(m.wire.decodeState(n.body, n.cluster))
	}
	if n.coordinates {
		n.lead = c.Peer
	}
	if n.term > m.term && n.lead.Process != 0 {
		m.term, m.lead = n.term, n.lead
	}
	fromCoordinator := n.coordinates && n.term == m.term
	if fromCoordinator && n.kind == kindAnswer && n.echo >= m.beganAt {
		m.answeredAt = max(m.answeredAt, n.echo)
		// The member is in the coordinator's table. If it is in the one before too, it was not removed in between.
		if n.lease > 0 && m.known.has(m.self) && m.known.Version+1 >= n.version {
			m.extend(n.echo + min(n.lease, m.ttl))
		}
	}
	t := m.status.Table
	sameTable := t != nil && t.Version == n.version
	// A member with a lease believes only the coordinator. A member without one may not reach the coordinator.
	believed := fromCoordinator || m.now >= m.leaseEnd
	if n.adopted && sameTable && n.seq == c.last.seq && believed {
		m.status.Adopted, m.status.HandedOff = true, n.handedOff
	}
}
