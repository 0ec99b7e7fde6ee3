package membership

import (
	"cmp"
	"maps"
	"time"
)

// keepGone is how long a node remembers the clock offset of a dropped peer. The network retries a request for half of
// that time.
const keepGone = int64(time.Minute)

// noteGone adds the former peers that r lacks to r.gone, and expires old entries.
func (r *Routes) noteGone(former map[uint64]*Peer, now int64) {
	r.gone = maps.Clone(r.gone)
	maps.DeleteFunc(r.gone, func(_ uint64, p *Peer) bool { return now >= p.goneAt+keepGone })
	for process, p := range former {
		if r.alive[process] == nil && p.ClockKnown() {
			p.goneAt, r.gone[process] = now, p
		}
	}
}

// inheritClock restores the clock offset of a returning peer. former may be nil. The first heartbeat after a network
// partition may have been delayed by it, and would skew a new estimate by that delay.
func (p *Peer) inheritClock(former *Peer) {
	if former == nil {
		return
	}
	p.offset.Store(former.offset.Load())
	p.arrived.Store(former.arrived.Load())
	p.sent.Store(former.sent.Load())
}

// SentAt is Peer.LocalTime for a process, even one that this node has dropped. When a network partition heals, delayed
// requests may arrive before gossip reports their sender again, and they must not look recent.
func (m *Members) SentAt(process uint64, sent, now int64) int64 {
	r := m.Routes()
	// A message from this process needs no conversion, but can still be old if the process has stalled.
	if process == r.process {
		return min(sent, now)
	}
	return cmp.Or(r.alive[process], r.gone[process]).LocalTime(sent, now)
}

// KnowsClockOf reports whether a process is this one, or a peer whose clock is known.
func (m *Members) KnowsClockOf(process uint64) bool {
	p := m.Running(process)
	return p == m.Self || p.ClockKnown()
}

// LocalTime is like SentAt, but takes the sender's name. A record that looked more recent than it is would lose the
// refill of the time for which it was delayed.
func (m *Members) LocalTime(name string, sent, now int64) int64 {
	r := m.Routes()
	p := r.peers[name]
	if p == nil {
		p = r.lastGone(name)
	}
	return p.LocalTime(sent, now)
}

// lastGone returns the process of a node that was dropped last, or nil.
func (r *Routes) lastGone(name string) (last *Peer) {
	for _, p := range r.gone {
		if p.Name == name && (last == nil || p.goneAt > last.goneAt) {
			last = p
		}
	}
	return last
}
