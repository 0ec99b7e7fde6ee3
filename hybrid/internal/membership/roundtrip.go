package membership

// RoundTrip returns the round-trip time to the peer, capped at roundtrip.Max. It is 0 for this node, for nil, and until
// a few heartbeats have been echoed.
func (p *Peer) RoundTrip() int64 {
	if p == nil {
		return 0
	}
	return p.trip.Load()
}

// FindFarthest updates Members.Farthest. Call it every tick. Unresponsive members do not count, because nobody waits
// for them. A stateless node does not measure the other stateless ones, although its requests may wait for their
// recalls, so it adopts what the owners have measured.
func (m *Members) FindFarthest(now int64) {
	var longest int64
	for _, p := range m.Routes().watchable {
		if m.mayBeWaitedFor(p, now) {
			longest = max(longest, p.RoundTrip(), p.farthest.Load())
		}
	}
	m.Farthest.Store(longest)
}

func (m *Members) mayBeWaitedFor(p *Peer, now int64) bool {
	return p.admitted.Load() && !m.unresponsive(p, now)
}

// MayTakeLonger reports whether a healthy member may need more than wait to answer, although wait follows
// Members.Farthest. That happens just after a join, until the round trip is measured and the next tick has seen it.
// p may be nil.
func (m *Members) MayTakeLonger(p *Peer, wait, now int64) bool {
	knownNear := p == m.Self || p.RoundTrip() > 0 && 2*p.RoundTrip() < wait
	return p != nil && !knownNear && m.mayBeWaitedFor(p, now)
}

// ForwardTimeout returns how long a request forwarded to p may take, but no less than least. p may be nil or this node.
//
// An owner that must recall escrow tells the sender to retry, and its recall may have to follow one that is in
// progress. So a request takes up to three round trips to the owner and two from there to the farthest member, plus two
// more for a lost packet. This node's farthest member approximates the owner's.
func (m *Members) ForwardTimeout(p *Peer, least int64) int64 {
	toOwner := p.RoundTrip()
	toFarthest := max(toOwner, m.Farthest.Load())
	return max(least, 3*toOwner+4*toFarthest)
}
