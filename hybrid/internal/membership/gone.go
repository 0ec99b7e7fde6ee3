package membership

import "time"

// keepGone is how long a node remembers the clock offset of a dropped peer. The network retries a request for half of
// that time.
const keepGone = int64(time.Minute)

// gone is a peer that neither gossip nor the view lists any longer.
type gone struct {
	peer *Peer
	at   int64
}

// noteGone adds the former peers that r lacks to r.gone, and expires old entries.
func (r *Routes) noteGone(former map[uint64]*Peer, now int64) {
	earlier := r.gone
	r.gone = map[uint64]gone{}
	for process, g := range earlier {
		if now < g.at+keepGone {
			r.gone[process] = g
		}
	}
	for process, p := range former {
		if r.alive[process] == nil && p.ClockKnown() {
			r.gone[process] = gone{peer: p, at: now}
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
	if process == r.process { // same clock, although the process may have stalled in between
		return min(sent, now)
	}
	p := r.alive[process]
	if p == nil {
		p = r.gone[process].peer
	}
	return p.LocalTime(sent, now)
}

// LocalTime is like SentAt, but takes the sender's name, and returns a function that converts the times in its message.
// A record that looked more recent than it is would lose the refill of the time for which it was delayed.
func (m *Members) LocalTime(name string, now int64) func(sent int64) int64 {
	r := m.Routes()
	p := r.peers[name]
	if p == nil {
		p = r.lastGone(name)
	}
	return func(sent int64) int64 { return p.LocalTime(sent, now) }
}

// lastGone returns the process of a node that was dropped last, or nil.
func (r *Routes) lastGone(name string) *Peer {
	var last gone
	for _, g := range r.gone {
		if g.peer.Name == name && g.at > last.at {
			last = g
		}
	}
	return last.peer
}
