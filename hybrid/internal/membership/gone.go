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
