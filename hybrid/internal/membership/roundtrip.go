package membership

import (
	"cmp"
	"time"

	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/lib/roundtrip"
)

// distanceLogInterval is the least time between two warnings about a long round trip.
const distanceLogInterval = 10 * time.Minute

// RoundTrip returns the measured round-trip time to the peer, capped at roundtrip.Max. It is 0 for this node, for nil,
// and until the peer has responded to a few heartbeats. Timeouts use Members.Distance instead.
func (p *Peer) RoundTrip() time.Duration {
	if p == nil {
		return 0
	}
	return p.trip.Load()
}

// Distance returns the part of the round trip to p that timeouts allow for. p may be nil.
//
// Timeouts allow for at most 10 ms, or 400 ms if Config.WAN says that the members are far apart. The measurement alone
// cannot tell: a heartbeat that waits in the queue of an overloaded node takes as long as one to another continent. If
// timeouts followed it, they would keep callers waiting just when the fallback should take over.
func (m *Members) Distance(p *Peer) time.Duration {
	return min(p.RoundTrip(), roundtrip.Longest(m.wan.Load()))
}

// LongestRoundTrip returns the longest Peer.RoundTrip among the responsive members, as of the last tick.
func (m *Members) LongestRoundTrip() time.Duration { return m.longestRoundTrip.Load() }

// FindFarthest updates Members.Farthest to the longest Distance to a member. Call it every tick. Members that are
// unresponsive or too slow do not count, because nobody waits for them.
//
// An instance does not measure the other instances, although its requests may wait while an owner recalls
// escrow from them. So it also counts the Farthest that each owner reports in its heartbeats. A standby does the same,
// because it measures another standby only when they meet, and would remember a slow start for ever.
func (m *Members) FindFarthest(now clock.Instant) {
	var farthest, longest, shortest time.Duration
	var slowest *Peer
	standsBy := m.Self.standby.Load()
	for _, p := range m.Routes().watchable {
		bothStandBy := standsBy && p.standby.Load()
		if bothStandBy || !m.mayBeWaitedFor(p, now) {
			continue
		}
		trip := p.RoundTrip()
		longest = max(longest, trip)
		if trip > slowest.RoundTrip() && !m.onlyThrottled(p) {
			slowest = p
		}
		if trip > 0 && !p.IsInstance {
			shortest = min(cmp.Or(shortest, trip), trip)
		}
		if !m.tooSlow(p) {
			farthest = max(farthest, trip)
		}
		//jatah:mutant standby-follows-owner-farthest-member
		if m.cfg.IsInstance || standsBy && !p.IsInstance {
			//jatah:mutant timeouts-follow-owner-farthest-member
			farthest = max(farthest, p.farthest.Load())
		}
	}
	m.Farthest.Store(min(farthest, roundtrip.Longest(m.wan.Load())))
	m.longestRoundTrip.Store(longest)
	m.shortestRoundTrip.Store(shortest)
	m.slowest.Store(slowest)
	m.warnOfDistance(slowest, now)
}

// onlyThrottled reports whether a CPU limit explains a round trip that would otherwise be too long. Timeouts allow for
// that limit, so there is nothing to report unless a request has been late.
func (m *Members) onlyThrottled(p *Peer) bool {
	excess := p.RoundTrip() - m.Distance(p)
	return excess > 0 && excess <= m.CPUPeriod(p) && p.LateRequests.Load() == 0
}

// warnOfDistance logs if the round trip to p is longer than timeouts allow for. p may be nil.
func (m *Members) warnOfDistance(p *Peer, now clock.Instant) {
	loggedRecently := m.distanceLoggedAt != 0 && now < m.distanceLoggedAt.Add(distanceLogInterval)
	if p.RoundTrip() <= m.Distance(p) || loggedRecently {
		return
	}
	m.distanceLoggedAt = now
	effect := "the fallback may decide"
	if p.IsInstance {
		effect += ", and more requests of that instance may wait for an owner"
	}
	m.cfg.Log.Warn("the round trip to a member is longer than timeouts allow for, so "+effect+"; "+
		"look for an overloaded node, or if the nodes are far apart, "+
		"set cluster.profile (Config.Profile) to wan on all of them",
		"member", p.Name, "round_trip", p.RoundTrip().Round(time.Millisecond))
}

// TooSlow reports whether a process is an instance that would not answer a recall in time. It gets no escrow,
// because every take that needed those tokens would wait for the recall in vain, at whichever node it arrives.
func (m *Members) TooSlow(process uint64) bool {
	p := m.PeerByProcess(process)
	return p != nil && m.tooSlow(p)
}

// tooSlow reports whether p is an instance whose round trip is longer than a recall may take. Only the excess over
// the shortest round trip to a stateful member counts. If all round trips are long, then this node is the slow one, and
// taking escrow away would only send it more requests.
func (m *Members) tooSlow(p *Peer) bool {
	longestRecall := max(m.cfg.RecallTimeout, 3*roundtrip.Longest(m.wan.Load())) // a recall waits up to 3 round trips
	// Heartbeats may keep arriving just when one end is throttled, because a tick is as long as the usual period.
	//jatah:mutant throttled-instance-keeps-its-escrow
	longestRecall += m.CPUPeriod(p)
	//jatah:mutant slow-owner-blames-no-instance
	return p.IsInstance && p.RoundTrip()-m.shortestRoundTrip.Load() > longestRecall
}

func (m *Members) mayBeWaitedFor(p *Peer, now clock.Instant) bool {
	return p.admitted.Load() && !m.unresponsive(p, now)
}

// MayTakeLonger reports whether a healthy member may need more than wait to answer. The caller derives wait from
// Members.Farthest, so it is normally long enough for every member. The exception is a member that has just joined,
// until its round trip is measured and the next tick has updated Farthest. p may be nil.
func (m *Members) MayTakeLonger(p *Peer, wait time.Duration, now clock.Instant) bool {
	if p == nil || p == m.Self {
		return false
	}
	knownNear := m.Distance(p) > 0 && 2*m.Distance(p) < wait
	return !knownNear && m.mayBeWaitedFor(p, now)
}

// ForwardTimeout returns how long a request forwarded to p may take, but no less than least. p may be nil or this node.
//
// An owner that must recall escrow tells the sender to retry, and its recall may have to follow one that is in
// progress. So a request takes up to three round trips to the owner and two from there to the farthest member, plus two
// more for a lost packet. This node's farthest member approximates the owner's.
func (m *Members) ForwardTimeout(p *Peer, least time.Duration) time.Duration {
	toOwner := m.Distance(p)
	toFarthest := max(toOwner, m.Farthest.Load())
	return max(least, 3*toOwner+4*toFarthest)
}

// CPUPeriod returns how much longer this node waits for p, because a CPU limit may throttle either of them for the rest
// of a period. It is 0 if neither has a limit. p may be nil or this node.
func (m *Members) CPUPeriod(p *Peer) time.Duration {
	//jatah:mutant chosen-timeout-is-the-wait
	if p == nil || m.cfg.FixedTimeout {
		return 0
	}
	return min(max(p.cpuPeriod.Load(), m.cfg.CPUPeriod), m.HeartbeatTimeout()) // by then, p counts as unresponsive
}
