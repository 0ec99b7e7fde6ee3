package lease

import (
	"bytes"
	"maps"
	"slices"
)

// contact is what a member knows of another process. The coordinator keeps one of itself too.
type contact struct {
	Entry
	last  message // its newest question or answer
	heard int64   // when it last showed that messages pass in both directions
	died  int64   // when the proof came

	renewed int64 // when its last question to this coordinator came; no lease counts from a later moment
	stamp   int64 // its own clock in that question

	probed, probes int64
	sentAt         int64 // when it was last sent a state
	sentIndex      uint64
	used           int64
}

func (m *Member) contact(p Peer) *contact {
	c := m.contacts[p]
	if c == nil {
		c = &contact{Entry: newEntry(p, 0)}
		m.contacts[p] = c
	}
	c.used = m.now
	return c
}

// sweep forgets the processes that have not mattered for a while.
func (m *Member) sweep() {
	if m.since(m.swept) < 300*m.tick {
		return
	}
	keep := m.former
	if st := m.known; st != nil {
		keep = slices.Concat(st.Members, st.voters, st.outgoing)
	}
	for _, e := range keep {
		m.contact(e.Peer)
	}
	maps.DeleteFunc(m.contacts, func(_ Peer, c *contact) bool { return c.used < m.swept })
	m.swept = m.now
}

// ended says that e will neither decide nor vote again: its process is dead or has begun anew.
func (m *Member) ended(e Entry) bool {
	if e.Peer == m.self.Peer {
		return e.life < m.self.life
	}
	c := m.contact(e.Peer)
	return c.died != 0 || c.life > e.life
}

// probe asks for a proof of death: every tick at first, then less often.
func (m *Member) probe(p Peer) {
	if p == m.self.Peer || p.Process == 0 {
		return
	}
	if c := m.contact(p); c.died == 0 && m.due(c.probed, m.tick*min(1+c.probes/5, 5)) {
		c.probed = m.now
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
		n.started, n.founder, n.reached = m.cfg.Started, m.founder, m.reached()
		return n
	}
	n.cluster, n.index, n.version, n.term = st.Cluster, st.index, st.Version, m.term
	n.coordinates, n.living = m.coordinates(), m.now < m.until && m.since(m.served) < 3*m.tick
	n.adopted, n.calm = m.status.Adopted, m.status.Calm
	if m.acked != nil && m.acked.Cluster == st.Cluster {
		n.acked = m.acked.Version
	}
	return n
}

func (m *Member) send(to Peer, n *message) {
	if to.Name == m.self.Name {
		return
	}
	n.process, n.life, n.to = m.self.Process, m.self.life, to.Process
	m.wire.write()
	m.wire.message(n)
	m.cfg.Send(to.Name, bytes.Clone(m.wire.out.Bytes()))
}

func (m *Member) ask(p Peer) {
	if p.Process == 0 || p == m.self.Peer {
		return
	}
	if p == m.lead {
		m.asked = m.now
	}
	n := m.describe(kindQuestion)
	n.echo = m.contact(p).last.clock
	m.send(p, &n)
}

// answer sends c what it lacks: a lease, the coordinator's name, the state.
func (m *Member) answer(c *contact) {
	n := m.describe(kindAnswer)
	n.echo = c.last.clock
	if n.coordinates && c.stamp == n.echo {
		n.lease = m.grant(c.Entry)
	}
	ours := c.last.cluster == n.cluster
	if !ours || c.last.term < n.term {
		n.lead = m.lead
	}
	if ours && c.last.index < n.index || !ours && n.living {
		if n.body = m.known.encoded; len(n.body) > smallState {
			short := n // the lease must not wait for a stream
			short.body = nil
			if m.send(c.Peer, &short); c.sentIndex == n.index && m.since(c.sentAt) < 2*m.tick {
				return
			}
			c.sentIndex, c.sentAt = n.index, m.now
		}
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
	if m.wire.bad() || n.to != m.self.Process || n.process == 0 || from == "" || from == m.self.Name ||
		n.echo > m.now {
		return
	}
	c := m.contact(Peer{from, n.process})
	switch {
	case n.life < c.life:
		return
	case n.life > c.life:
		*c = contact{Entry: newEntry(c.Peer, n.life), died: c.died, used: m.now}
	}
	if n.kind != kindRaft {
		m.react(m.hear(c, &n))
	} else if m.known != nil && n.cluster == m.known.Cluster {
		m.react(m.step(c.Entry, n.body))
	}
}

// hear takes a question or an answer. It reports whether a coordinator would find news in it.
func (m *Member) hear(c *contact, n *message) (news bool) {
	fresh := n.echo >= m.began && m.since(n.echo) < m.ttl
	wasSilent := m.since(c.heard) > 3*m.tick
	first := n.coordinates && (!c.last.coordinates || n.term > c.last.term) && n.seq > c.last.seq
	if fresh {
		c.heard, c.probes = m.now, 0
	}
	if n.echo > c.died {
		c.died = 0
	}
	if old := &c.last; n.seq > old.seq {
		news = wasSilent || n.index != old.index || n.acked != old.acked || n.term != old.term ||
			n.moving != old.moving || n.leaving != old.leaving
		c.last = *n
		c.last.body = nil
	}
	known, term := m.known, m.term
	if n.living && fresh && c.died == 0 {
		m.meet(n)
	}
	ours := m.known != nil && n.cluster == m.known.Cluster
	if ours {
		m.follow(c, n)
	}
	if n.kind == kindQuestion {
		if ours && fresh && m.office != nil && n.seq == c.last.seq {
			news = m.register(c) || news
		}
		m.answer(c)
	}
	switch {
	case m.known != known || m.term != term || c.Peer == m.lead && (fresh && wasSilent || first):
		m.ask(m.lead)
	case m.known == nil && n.living && n.kind == kindQuestion:
		m.ask(c.Peer)
	}
	return news
}

// follow takes what a member of the same cluster says.
func (m *Member) follow(c *contact, n *message) {
	if n.body != nil && n.index > m.known.index {
		m.learn(m.wire.open(n.body, n.cluster))
	}
	if n.coordinates {
		n.lead = c.Peer
	}
	if n.term > m.term && n.lead.Process != 0 {
		m.term, m.lead = n.term, n.lead
	}
	direct := n.coordinates && n.term == m.term
	if direct && n.kind == kindAnswer && n.echo >= m.began {
		m.served = max(m.served, n.echo)
		// The member is in the coordinator's table. If it is in the one before too, it was not removed in between.
		if n.lease > 0 && m.known.has(m.self) && m.known.Version+1 >= n.version {
			m.extend(n.echo + min(n.lease, m.ttl))
		}
	}
	t := m.status.Table
	if n.adopted && t != nil && t.Version == n.version && n.seq == c.last.seq && (direct || m.now >= m.until) {
		m.status.Adopted, m.status.Calm = true, n.calm
	}
}
