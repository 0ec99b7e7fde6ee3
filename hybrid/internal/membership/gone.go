package membership

import "time"

// keepGone is how long a node remembers the clock of a peer that it has dropped. The network repeats a request for
// half of that time.
const keepGone = int64(time.Minute)

// gone is a peer that neither gossip nor the table names any more.
type gone struct {
	peer *Peer
	at   int64
}

// noteGone remembers those of the former peers that r lacks, and forgets old ones.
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

// inheritClock gives a peer that returns the clock that was known of it. former may be nil.
// The first heartbeat after a cut may have hung in it, and would give an offset that is wrong by that time.
func (p *Peer) inheritClock(former *Peer) {
	if former == nil {
		return
	}
	p.offset.Store(former.offset.Load())
	p.arrived.Store(former.arrived.Load())
	p.sent.Store(former.sent.Load())
}

// SentAt is Peer.OwnTime for a process, also if this node has lost sight of it.
// When a cut ends, the requests that have hung in it may come before the process is seen again. They must not look new.
func (m *Members) SentAt(process uint64, sent, now int64) int64 {
	r := m.Routes()
	if process == r.process { // the clock is the same, and a pause may lie between the two times
		return min(sent, now)
	}
	p := r.alive[process]
	if p == nil {
		p = r.gone[process].peer
	}
	return p.LocalTime(sent, now)
}
