package lease

import (
	"maps"
	"slices"
)

// contact is what a member knows of another process. The coordinator keeps one of itself too.
type contact struct {
	Entry
	last        message // its newest question or answer
	lastContact int64   // when it last showed that messages pass in both directions
	diedAt      int64   // when the proof of its death came; 0: there is none

	renewedAt    int64 // when its last question to this coordinator came; no lease counts from a later moment
	renewalClock int64 // its own clock in that question

	probedAt  int64  // when it was last probed
	probes    int64  // since it was last heard
	sentAt    int64  // when it was last sent a large state
	sentIndex uint64 // of that state
	usedAt    int64  // see sweep
}

// isNewer says that msg was sent after all messages that note has kept.
func (c *contact) isNewer(msg *message) bool { return msg.seq > c.last.seq }

// isLatest says that no newer message of the process has come. Call it after note.
func (c *contact) isLatest(msg *message) bool { return msg.seq == c.last.seq }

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
	keep := m.former // a process without a cluster keeps the contacts of its former one
	if st := m.known; st != nil {
		keep = slices.Concat(st.Members, st.voters, st.outgoing)
	}
	for _, e := range keep {
		m.contact(e.Peer) // marks the contact as used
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
	msg := message{kind: kind, seq: m.seq, clock: m.now, zone: m.self.Zone, leaving: m.leaveAt != 0, moving: m.moving}
	st := m.known
	if st == nil {
		msg.started = m.cfg.Started
		msg.founder = m.founder
		msg.reached = m.reached()
		return msg
	}
	msg.cluster = st.Cluster
	msg.index = st.index
	msg.epoch = st.Epoch
	msg.term = m.term
	msg.isLeader = m.isLeader()
	msg.givesLeases = m.now < m.leaseEnd && m.since(m.respondedAt) < 3*m.tick
	msg.adopted, msg.handedOff = m.status.Adopted, m.status.HandedOff
	if m.acked != nil && m.acked.Cluster == st.Cluster {
		msg.acked = m.acked.Epoch
	}
	return msg
}

func (m *Member) send(to Peer, msg *message) {
	if to.Name == m.self.Name {
		return
	}
	msg.process = m.self.Process
	msg.incarnation = m.self.incarnation
	msg.to = to.Process
	m.cfg.Send(to.Name, m.wire.encodeMessage(msg))
}

// ask sends a question. A question to the coordinator asks for a lease.
func (m *Member) request(p Peer) {
	if p.Process == 0 || p == m.self.Peer {
		return
	}
	if p == m.leader {
		m.requestedAt = m.now
	}
	msg := m.describe(kindRequest)
	msg.echo = m.contact(p).last.clock
	m.send(p, &msg)
}

// answer sends c what it lacks: a lease, the coordinator's name, the state.
func (m *Member) respond(c *contact) {
	msg := m.describe(kindResponse)
	msg.echo = c.last.clock
	// The lease counts from the echo. So the echo must be of a question that register has noted.
	if msg.isLeader && c.renewalClock == msg.echo {
		msg.lease = m.leaseFor(c.Entry)
	}
	sameCluster := c.last.cluster == msg.cluster
	if !sameCluster || c.last.term < msg.term {
		msg.leader = m.leader
	}
	behind := sameCluster && c.last.index < msg.index
	mayJoin := !sameCluster && msg.givesLeases
	if behind || mayJoin {
		msg.body = m.known.encoded
	}
	if len(msg.body) > smallState {
		short := msg // the lease must not wait for a stream
		short.body = nil
		m.send(c.Peer, &short)
		justSent := c.sentIndex == msg.index && m.since(c.sentAt) < 2*m.tick
		if justSent {
			return
		}
		c.sentIndex, c.sentAt = msg.index, m.now
	}
	m.send(c.Peer, &msg)
}

// Receive takes a message of another Member. It keeps nothing of data, and ignores what it cannot read.
func (m *Member) Receive(now int64, from string, data []byte) {
	m.advance(now)
	var msg message
	readable := m.wire.decodeMessage(data, &msg)
	forThisProcess := msg.to == m.self.Process && msg.echo <= m.now
	fromAnotherNode := msg.process != 0 && from != "" && from != m.self.Name
	if !readable || !forThisProcess || !fromAnotherNode {
		return
	}
	c := m.contact(Peer{from, msg.process})
	switch {
	case msg.incarnation < c.incarnation: // the sender has begun anew since it sent this
		return
	case msg.incarnation > c.incarnation: // the sender has begun anew, so forget what it said before
		*c = contact{Entry: newEntry(c.Peer, msg.incarnation), diedAt: c.diedAt, usedAt: m.now}
	}
	if msg.kind != kindRaft {
		m.react(m.receiveStatus(c, &msg))
	} else if m.inSameCluster(&msg) {
		m.react(m.step(c.Entry, msg.body))
	}
}

// hear takes a question or an answer. It reports whether a coordinator would find news in it.
func (m *Member) receiveStatus(c *contact, msg *message) (news bool) {
	// Compare the message with what was known before it.
	// A fresh message repeats a recent clock of this incarnation. That proves that both directions work.
	fresh := msg.echo >= m.incarnatedAt && m.since(msg.echo) < m.ttl
	wasUnresponsive := m.since(c.lastContact) > 3*m.tick
	isBack := fresh && wasUnresponsive
	justElected := c.showsElection(msg)
	if c.isNewer(msg) {
		news = wasUnresponsive || msg.changedSince(&c.last)
	}
	c.note(msg, fresh, m.now)

	learned := m.learnFrom(c, msg, fresh)

	if msg.kind == kindRequest {
		mayEarnLease := m.inSameCluster(msg) && fresh && c.isLatest(msg)
		if mayEarnLease && m.leadership != nil {
			changesPlans := m.register(c)
			news = news || changesPlans
		}
		m.respond(c)
	}

	// Ask at once where an answer may bring a lease or a cluster. The next tick would be later.
	leaderCanRespond := c.Peer == m.leader && (isBack || justElected)
	mayJoinSender := m.known == nil && msg.givesLeases && msg.kind == kindRequest
	switch {
	case learned || leaderCanRespond:
		m.request(m.leader)
	case mayJoinSender: // the answer brings the state of that cluster
		m.request(c.Peer)
	}
	return news
}

// showsElection says that msg is the first message in which the process coordinates in its present term.
func (c *contact) showsElection(msg *message) bool {
	ledThisTerm := c.last.isLeader && msg.term <= c.last.term
	return c.isNewer(msg) && msg.isLeader && !ledThisTerm
}

// note keeps what a message shows of its sender. fresh is as in hear.
func (c *contact) note(msg *message, fresh bool, now int64) {
	if fresh {
		c.lastContact, c.probes = now, 0
	}
	if msg.echo > c.diedAt { // the sender has heard this process after the proof of death, so the proof was wrong
		c.diedAt = 0
	}
	if c.isNewer(msg) {
		c.last = *msg
		c.last.body = nil
		c.Zone = msg.zone
	}
}

// learnFrom takes what a message says of the sender's cluster. It reports whether the state or the term has changed.
func (m *Member) learnFrom(c *contact, msg *message, fresh bool) (learned bool) {
	known, term := m.known, m.term
	clusterLives := msg.givesLeases && fresh && c.diedAt == 0
	if clusterLives {
		m.noteCluster(msg) // this process may join that cluster here
	}
	if m.inSameCluster(msg) {
		m.follow(c, msg)
	}
	return m.known != known || m.term != term
}

// inSameCluster says that this process has a cluster, and that the sender of msg is in it.
func (m *Member) inSameCluster(msg *message) bool {
	return m.known != nil && msg.cluster == m.known.Cluster
}

// changedSince says that the sender has changed in a way that concerns the coordinator's plans.
func (msg *message) changedSince(old *message) bool {
	progressed := msg.index != old.index || msg.acked != old.acked || msg.term != old.term
	return progressed || msg.moving != old.moving || msg.leaving != old.leaving
}

// follow takes what a member of the same cluster says.
func (m *Member) follow(c *contact, msg *message) {
	if msg.body != nil && msg.index > m.known.index {
		m.learn(m.wire.decodeState(msg.body, msg.cluster))
	}
	if msg.isLeader {
		msg.leader = c.Peer
	}
	if msg.term > m.term && msg.leader.Process != 0 {
		m.term, m.leader = msg.term, msg.leader
	}
	fromLeader := msg.isLeader && msg.term == m.term
	forThisIncarnation := msg.kind == kindResponse && msg.echo >= m.incarnatedAt
	if fromLeader && forThisIncarnation {
		m.respondedAt = max(m.respondedAt, msg.echo)
		// A lease shows that the member is in the coordinator's table. The member's own table may be one version
		// older. If it were older still, a table in between could have removed the member.
		neverRemoved := m.known.has(m.self) && m.known.Epoch+1 >= msg.epoch
		if msg.lease > 0 && neverRemoved {
			m.extend(msg.echo + min(msg.lease, m.ttl))
		}
	}
	t := m.status.View
	sameView := t != nil && t.Epoch == msg.epoch
	// A member with a lease believes only the coordinator. A member without one may not reach the coordinator.
	trusted := fromLeader || m.now >= m.leaseEnd
	if msg.adopted && sameView && c.isLatest(msg) && trusted {
		m.status.Adopted, m.status.HandedOff = true, msg.handedOff
	}
}
