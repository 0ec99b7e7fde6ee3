package membership

import (
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/internal/roundtrip"
)

// silentTicks is after how many unanswered heartbeats requests stop waiting for a node.
// So neither a pause of this node nor a time without heartbeats makes a peer look silent.
const maxMissed = 3

// driftDivisor says how far two clocks may drift apart: by a thousandth of the time that passes.
const driftDivisor = 1000

// Peer is one process of a node, perhaps this one. It is safe for concurrent use.
type Peer struct {
	Name          string
	DebtsInFlight atomic.Int32 // debts that are on their way to the peer
	Dead          atomic.Bool  // the process was removed from the table on a proof of death

	missed      atomic.Int32 // heartbeats that were sent since heardAt
	lastContact atomic.Int64 // the last proof that both directions work
	joinedAt    atomic.Int64 // see welcome
	unleased    atomic.Bool  // the peer says that it has no lease
	probing     atomic.Bool  // a heartbeat is on its way as a request
	admitted    atomic.Bool  // it has been in a member table
	sent        atomic.Int64 // the peer's clock in its last heartbeat
	offset      atomic.Int64 // the own clock less the peer's
	echoed      atomic.Int64 // the newest own time that the peer has echoed
	arrived     atomic.Int64 // when the heartbeat of sent came. It is written before sent, and read after it.
	trip        roundtrip.Path

	used        atomic.Bool  // the engine has sent the peer a message since the last tick
	gotRecords  atomic.Bool  // likewise for records
	usedUntil   atomic.Int64 // see recordPatiences
	suspectedAt atomic.Int64 // the peer is watched until it has echoed this time or a later one
	idleUntil   atomic.Int64 // the peer was idle, so no answer could come before this time
}

// Heard notes an answer of the peer.
func (p *Peer) NoteContact(now int64) {
	p.lastContact.Store(now)
	p.missed.Store(0)
}

// quietFor returns for how long answers have been missing. Idle time does not count, and the result may be negative.
func (p *Peer) quietFor(now int64) int64 { return now - max(p.lastContact.Load(), p.idleUntil.Load()) }

// HeardAt returns when a node last answered, or 0.
func (m *Members) LastContact(name string) int64 {
	if p := m.Peer(name); p != nil {
		return p.lastContact.Load()
	}
	return 0
}

// welcome gives a new member some ticks to answer and to get its lease.
// It also asks for an echo at once: the peer's clock is unknown, or may have stood still.
func (p *Peer) resetContact(now int64) {
	p.suspectedAt.Store(now)
	p.NoteContact(now)
	p.joinedAt.Store(now)
	p.unleased.Store(false)
}

// OwnTime converts the time at which the peer sent a message to this node's clock. The result is never too early.
// A message may hang for seconds in a cut, so the time of its arrival says little. p may be nil.
func (p *Peer) LocalTime(sent, now int64) int64 {
	if !p.ClockKnown() {
		return now
	}
	drift := max(0, sent-p.sent.Load()) / driftDivisor // the last heartbeat of an idle peer may be many seconds old
	return min(now, sent+p.offset.Load()+drift)
}

// ClockKnown says that a heartbeat of the peer has arrived. Until then OwnTime cannot tell the age of a message.
// p may be nil.
func (p *Peer) ClockKnown() bool { return p != nil && p.sent.Load() != 0 }

// Patience is for how long a node may be quiet. A short tick does not shorten the pauses of a busy processor.
func (m *Members) HeartbeatTimeout() int64 {
	tick := int64(max(m.cfg.Tick, 100*time.Millisecond))
	return tick + m.Farthest.Wait((maxMissed-1)*tick)
}

// silent says that a peer has not answered for a while, although this node has been sending.
func (m *Members) unresponsive(p *Peer, now int64) bool {
	if p == m.Self || p.quietFor(now) < m.HeartbeatTimeout() {
		return false
	}
	return p.missed.Load() >= maxMissed || m.Peer(p.Name) != p // a removed peer gets no heartbeats that it could miss
}

// Available says that it is worth waiting for an owner: there is one, it answers, and it has a lease.
func (m *Members) Available(p *Peer, now int64) bool {
	return p != nil && !p.unleased.Load() && !m.unresponsive(p, now)
}

// tickSelf notices a lease that stays away for more than a moment, and its return.
func (m *Members) tickSelf(now int64, leaving bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.WithoutLease(now) == 0 {
		m.Self.NoteContact(now)
		if m.lapseLogged {
			m.cfg.Log.Info("this node has a lease again")
		}
		m.lapseLogged = false
		return
	}
	missed := m.Self.missed.Add(1)
	m.Self.unleased.Store(missed > maxMissed)
	if missed > 1 && !m.lapseLogged && !leaving {
		m.cfg.Log.Warn("this node has no lease, because no coordinator answers; the fallback decides for its keys")
		m.lapseLogged = true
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
	drift := (sent - last) / driftDivisor
	return min(most, max(least, p.offset.Load()+drift))
}
