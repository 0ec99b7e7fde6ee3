package members

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/internal/roundtrip"
	"github.com/jatah-io/jatah/internal/wire"
)

// Kind is the first field of a heartbeat.
const Kind = 'H'

// silentTicks is after how many ticks without an answer requests stop waiting for a node.
// This node counts its own ticks, so its own pause does not make a peer look silent.
const silentTicks = 3

// Peer is one process of a node, perhaps this one. It is safe for concurrent use.
type Peer struct {
	Name   string
	Paying atomic.Int32 // debts that are on their way to the peer
	Dead   atomic.Bool  // the process was removed from the table on a proof of death

	missed   atomic.Int32 // own ticks since heardAt
	heardAt  atomic.Int64 // the last proof that both directions work
	listedAt atomic.Int64 // see welcome
	unleased atomic.Bool  // the peer says that it has no lease
	probing  atomic.Bool  // a heartbeat is on its way as a request
	admitted atomic.Bool  // it has been in a member table
	sent     atomic.Int64 // the peer's clock in its last heartbeat
	offset   atomic.Int64 // the own clock less the peer's
	echoed   atomic.Int64 // the newest own time that the peer has echoed
	arrived  atomic.Int64 // when the heartbeat of sent came. It is written before sent, and read after it.
	trip     roundtrip.Path
}

// Heard notes an answer of the peer.
func (p *Peer) Heard(now int64) {
	p.heardAt.Store(now)
	p.missed.Store(0)
}

// HeardAt returns when a node last answered, or 0.
func (m *Members) HeardAt(name string) int64 {
	if p := m.Peer(name); p != nil {
		return p.heardAt.Load()
	}
	return 0
}

// welcome gives a new member some ticks to answer and to get its lease.
func (p *Peer) welcome(now int64) {
	p.Heard(now)
	p.listedAt.Store(now)
	p.unleased.Store(false)
}

// OwnTime converts the time at which the peer sent a message to this node's clock. The result is never too early.
// A message may hang for seconds in a cut, so the time of its arrival says little. p may be nil.
func (p *Peer) OwnTime(sent, now int64) int64 {
	if !p.ClockKnown() {
		return now
	}
	return min(now, sent+p.offset.Load())
}

// ClockKnown says that a heartbeat of the peer has arrived. Until then OwnTime cannot tell the age of a message.
// p may be nil.
func (p *Peer) ClockKnown() bool { return p != nil && p.sent.Load() != 0 }

// Patience is for how long a node may be quiet. A short tick does not shorten the pauses of a busy processor.
func (m *Members) Patience() int64 {
	tick := int64(max(m.cfg.Tick, 100*time.Millisecond))
	return tick + m.Farthest.Wait((silentTicks-1)*tick)
}

// silent says that a peer has not answered for a while, although this node has been sending.
func (m *Members) silent(p *Peer, now int64) bool {
	if p == m.Self || now-p.heardAt.Load() < m.Patience() {
		return false
	}
	return p.missed.Load() >= silentTicks || m.Peer(p.Name) != p // a removed peer gets no heartbeats that it could miss
}

// Available says that it is worth waiting for an owner: there is one, it answers, and it has a lease.
func (m *Members) Available(p *Peer, now int64) bool {
	return p != nil && !p.unleased.Load() && !m.silent(p, now)
}

// Tick sends a heartbeat to each node. leaving keeps the log quiet about the end of the lease.
func (m *Members) Tick(now int64, leaving bool) {
	m.tickSelf(now, leaving)
	peers := m.Routes().peers
	var w wire.Writer
	for _, name := range slices.Sorted(maps.Keys(peers)) {
		p := peers[name]
		if p == m.Self {
			continue
		}
		w.Reset()
		w.Uint(Kind)
		w.Uint(m.Process())
		w.Int(now)
		w.Int(p.sent.Load())
		w.Bool(m.Self.unleased.Load())
		w.Int(now - p.arrived.Load())
		p.missed.Add(1)
		m.sendHeartbeat(p, w.Bytes(), now)
	}
}

// sendHeartbeat sends one way while the peer answers. Otherwise it sends a request, one at a time.
// A request is repeated, so a few lost packets do not make the peer silent.
func (m *Members) sendHeartbeat(p *Peer, msg []byte, now int64) {
	overdue := now-p.heardAt.Load() >= int64(m.cfg.Tick)*3/2
	probes := overdue && p.probing.CompareAndSwap(false, true)
	if !probes {
		_ = m.cfg.Network.Send(p.Name, msg) // the next tick sends another
		return
	}
	done := func(_ []byte, err error) {
		p.probing.Store(false)
		if err == nil {
			p.Heard(m.cfg.Now())
		}
	}
	if err := m.cfg.Network.Request(p.Name, msg, done); err != nil {
		done(nil, err)
	}
}

// tickSelf notices a lease that stays away for more than a moment, and its return.
func (m *Members) tickSelf(now int64, leaving bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.WithoutLease(now) == 0 {
		m.Self.Heard(now)
		if m.lapseLogged {
			m.cfg.Log.Info("this node has a lease again")
		}
		m.lapseLogged = false
		return
	}
	missed := m.Self.missed.Add(1)
	m.Self.unleased.Store(missed > silentTicks)
	if missed > 1 && !m.lapseLogged && !leaving {
		m.cfg.Log.Warn("this node has no lease, because no coordinator answers; the fallback decides for its keys")
		m.lapseLogged = true
	}
}

// Receive takes in a heartbeat, of which the kind has been read.
func (m *Members) Receive(now int64, r *wire.Reader) {
	p := m.Running(r.Uint())
	sent := r.Int()
	echo := r.Int()
	unleased := r.Bool()
	held := r.Int() // for how long the peer had the echo
	if r.Err() != nil || p == nil || p == m.Self {
		return
	}
	if sent <= p.sent.Load() { // a later heartbeat has overtaken this one
		return
	}
	p.offset.Store(p.nextOffset(sent, echo, now))
	p.arrived.Store(now)
	p.sent.Store(sent)
	newcomer := now-p.listedAt.Load() < m.Patience() // its first lease is on the way
	p.unleased.Store(unleased && !newcomer)
	if echo > p.echoed.Load() && echo <= now {
		p.echoed.Store(echo)
		p.trip.Add(now-echo-held, now)
		p.Heard(now)
	}
}

// nextOffset estimates the own clock less the peer's, from a heartbeat that left at the time sent of the peer's clock.
// By the own clock, the heartbeat left between echo and now. That gives the least and the most that the offset can be.
func (p *Peer) nextOffset(sent, echo, now int64) int64 {
	least, most := echo-sent, now-sent
	last := p.sent.Load()
	if last == 0 {
		return most
	}
	// The heartbeat may have hung on its way. So within these bounds, the offset grows only as clocks can drift.
	drift := (sent - last) / 1000
	return min(most, max(least, p.offset.Load()+drift))
}
