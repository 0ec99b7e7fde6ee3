package membership

// RoundTrip returns the time of a message to the peer and back, up to roundtrip.Max.
// It is 0 for this node, for nil, and before the first few echoes of heartbeats.
func (p *Peer) RoundTrip() int64 {
	if p == nil {
		return 0
	}
	return p.trip.Load()
}

// FindFarthest brings Members.Farthest up to date. Call it in each tick.
// A silent member does not count, because nobody waits for it.
func (m *Members) FindFarthest(now int64) {
	var longest int64
	for _, p := range m.Routes().peers {
		mayBeWaitedFor := p.admitted.Load() && !m.unresponsive(p, now)
		if mayBeWaitedFor {
			longest = max(longest, p.RoundTrip())
		}
	}
	m.Farthest.Store(longest)
}

// Wait returns how long an ask waits for an owner. The result is least or more. p may be nil, or this node.
//
// An owner that must recall credit answers "ask again". The recall may have to follow one that is under way.
// So an ask takes up to three round trips to the owner, and two from there to the farthest member.
// Two more are for a lost packet. This node's farthest member stands for that of the owner.
func (m *Members) ForwardTimeout(p *Peer, least int64) int64 {
	toOwner := p.RoundTrip()
	toFarthest := max(toOwner, m.Farthest.Load())
	return max(least, 3*toOwner+4*toFarthest)
}
