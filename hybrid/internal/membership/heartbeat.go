package membership

import "github.com/jatah-io/jatah/internal/wire"

// A heartbeat carries the sender's clock and whether it has a lease. It also echoes the receiver's last heartbeat,
// which proves that both directions work and measures the round trip.
//
// A node watches the peers that it uses, and sends each of them a heartbeat every tick. The other peers are idle and
// take turns, one per tick, so the traffic of an idle node does not grow with the cluster. A node responds to
// heartbeats from peers that it does not watch, because they would get no echo otherwise.

// Kind is the first field of a heartbeat.
const Kind = 'H'

const (
	// With at most fewPeers peers, a node watches them all, which costs little more than turns and responses.
	fewPeers = 4
	// A peer stays in use for one HeartbeatTimeout after a message, and for this many after records. A backup needs
	// contact with its owner for over a second after the last change: see replicationLag in package replica.
	replicationTimeouts = 5
)

type heartbeat struct {
	process    uint64 // of the sender
	sent, echo int64  // the sender's clock, and the receiver's clock in its last heartbeat
	unleased   bool
	held       int64 // how long the sender held the echo
	isResponse bool
	movesBulk  bool // see replica.Store.MovesBulk
}

func (h *heartbeat) write(w *wire.Writer) {
	w.Uint(Kind)
	defer w.End(w.Begin())
	w.Uint(h.process)
	w.Int(h.sent)
	w.Int(h.echo)
	w.Bool(h.unleased)
	w.Int(h.held)
	w.Bool(h.isResponse)
	w.Bool(h.movesBulk)
}

// readHeartbeat reads what heartbeat.write wrote after the kind.
func readHeartbeat(r *wire.Reader) heartbeat {
	defer r.End(r.Begin())
	return heartbeat{process: r.Uint(), sent: r.Int(), echo: r.Int(), unleased: r.Bool(), held: r.Int(),
		isResponse: r.Bool(), movesBulk: r.Bool()}
}

// Network wraps Config.Network to track which peers are in use. The engine must send through it.
func (m *Members) Network() Network { return watchedNetwork{Network: m.cfg.Network, m: m} }

type watchedNetwork struct {
	Network
	m *Members
}

func (n watchedNetwork) Send(to string, msg []byte) error {
	n.m.use(to)
	return n.Network.Send(to, msg)
}

func (n watchedNetwork) Request(to string, msg []byte, done func([]byte, error)) error {
	n.m.use(to)
	return n.Network.Request(to, msg, done)
}

// SendRecords is Network.Request for replication and handoffs. A reply counts as contact, because a new member may be
// too busy receiving records to respond to heartbeats in time.
func (m *Members) SendRecords(to string, msg []byte, done func([]byte, error)) error {
	p := m.Peer(to)
	if p == nil {
		return m.cfg.Network.Request(to, msg, done)
	}
	p.gotRecords.Store(true)
	return m.cfg.Network.Request(to, msg, func(reply []byte, err error) {
		if err == nil {
			p.NoteContact(m.cfg.Now())
		}
		done(reply, err)
	})
}

// use marks a peer as in use. It is on the request path, so it reads no clock and writes at most once a tick.
func (m *Members) use(name string) {
	if p := m.Peer(name); p != nil && !p.used.Load() {
		p.used.Store(true)
	}
}

// extendUse updates usedUntil for the messages sent to the peer since the last tick.
func (p *Peer) extendUse(now, timeout int64) {
	used := p.used.Swap(false)
	gotRecords := p.gotRecords.Swap(false)
	switch {
	case gotRecords:
		p.usedUntil.Store(now + replicationTimeouts*timeout)
	case used:
		p.usedUntil.Store(max(p.usedUntil.Load(), now+timeout))
	}
}

// watches reports whether a peer gets a heartbeat every tick.
func (m *Members) watches(p *Peer, now int64) bool {
	inUse := now < p.usedUntil.Load()
	suspected := p.echoed.Load() < p.suspectedAt.Load()
	awaitsLease := p.unleased.Load() // requests avoid it, so only a heartbeat can show that its lease is back
	measuring := !p.trip.Settled()   // the round trip is unknown or may be rising
	return inUse || suspected || awaitsLease || measuring || len(m.Routes().others) <= fewPeers
}

// IdleInterval returns the time between two heartbeats to an idle peer, or 0 if this node watches all peers.
func (m *Members) IdleInterval() int64 {
	peers := len(m.Routes().others)
	if peers <= fewPeers {
		return 0
	}
	return int64(peers) * int64(m.cfg.Tick)
}

// Tick sends the heartbeats that are due. leaving suppresses the warning about an expired lease. Call it from one
// goroutine at a time.
func (m *Members) Tick(now int64, leaving bool) {
	m.tickSelf(now, leaving)
	others := m.Routes().others
	m.nextIdle = (m.nextIdle + 1) % max(1, len(others))
	var w wire.Writer
	for i, p := range others {
		p.extendUse(now, m.HeartbeatTimeout())
		awaited := p.missed.Load() > 0
		overdue := p.quietFor(now) >= int64(m.cfg.Tick)*3/2
		hasTurn := i == m.nextIdle
		switch {
		case m.watches(p, now) || hasTurn:
		case !awaited:
			p.idleUntil.Store(now + p.RoundTrip())
			continue
		case !overdue: // the response of a distant peer is still in flight
			continue
		}
		p.missed.Add(1)
		m.writeHeartbeat(&w, p, now, false)
		m.sendHeartbeat(p, w.Bytes(), overdue)
	}
}

func (m *Members) writeHeartbeat(w *wire.Writer, p *Peer, now int64, isResponse bool) {
	w.Reset()
	h := heartbeat{process: m.Process(), sent: now, echo: p.sent.Load(), unleased: m.Self.unleased.Load(),
		held: now - p.arrived.Load(), isResponse: isResponse, movesBulk: m.Store.MovesBulk(now)}
	h.write(w)
}

// sendHeartbeat sends a one-way message while the peer responds. Once a response is overdue it sends requests, one at a
// time. The network retries those, so a few lost packets do not make the peer look unresponsive.
func (m *Members) sendHeartbeat(p *Peer, msg []byte, overdue bool) {
	probes := overdue && p.probing.CompareAndSwap(false, true)
	if !probes {
		_ = m.cfg.Network.Send(p.Name, msg) // another follows unless the peer responds
		return
	}
	done := func(_ []byte, err error) {
		p.probing.Store(false)
		if err == nil {
			p.NoteContact(m.cfg.Now())
		}
	}
	if err := m.cfg.Network.Request(p.Name, msg, done); err != nil {
		done(nil, err)
	}
}

// Receive handles a heartbeat whose kind has already been read.
func (m *Members) Receive(now int64, r *wire.Reader) {
	h := readHeartbeat(r)
	p := m.Running(h.process)
	if r.Err() != nil || p == nil || p == m.Self {
		return
	}
	if h.sent <= p.sent.Load() { // a later heartbeat has overtaken this one
		return
	}
	p.offset.Store(p.nextOffset(h.sent, h.echo, now))
	p.arrived.Store(now)
	p.sent.Store(h.sent)
	if h.movesBulk {
		m.bulkAt.Store(now)
	}
	newcomer := now-p.joinedAt.Load() < m.HeartbeatTimeout() // its first lease is on the way
	p.unleased.Store(h.unleased && !newcomer)
	if h.echo > p.echoed.Load() && h.echo <= now {
		p.echoed.Store(h.echo)
		p.trip.Add(now-h.echo-h.held, now)
		p.NoteContact(now)
	}
	needsEcho := !m.watches(p, now) || p.RoundTrip() == 0 // responses yield the first samples sooner
	if !h.isResponse && needsEcho {
		var w wire.Writer
		m.writeHeartbeat(&w, p, now, true)
		_ = m.cfg.Network.Send(p.Name, w.Bytes()) // the peer retries
	}
}
