package cluster

import (
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/cluster/internal/transport"
)

// When the link from A to B fails, both nodes send their packets through a third member, the relay, because a stream
// needs both directions. B drives the repair, since only B knows what arrives:
//
//  1. B has been sending to A for a second without receiving a direct packet. It pings A through a random member.
//  2. A responds both through that member and directly. If the direct copy arrives, the link works. If neither arrives,
//     A may be dead, and B tries another member at the next check.
//  3. If only the relayed copy arrives, B uses that relay and asks A to do the same. A responds as in step 2, so B
//     keeps renewing its request while the link is down and the relay works.
//  4. Both stop using the relay once the requests stop.
//
// Datagrams are always sent over the direct link as well, so an unnecessary or failed relay loses none of them, and B
// notices when the link recovers. A relay is stateless and forwards only over its direct link, so packets cannot loop.

const (
	// routeCheckInterval is the time between route checks. An unresponsive peer costs one ping per check.
	routeCheckInterval = 250 * time.Millisecond
	// maxMissedChecks is the number of checks without a direct packet after which a node looks for a relay.
	maxMissedChecks = 4
	// relayChecks is how many checks a request to use a relay stays valid. It outlasts the search for another relay.
	relayChecks = 20
)

// hop identifies the leg of its route that a packet is on. It is the first byte of the packet.
type hop uint8

const (
	hopDirect    hop = iota // from the sender to the receiver
	hopToRelay              // from the sender to a relay
	hopFromRelay            // from a relay to the receiver
)

// route is the state of both directions between this node and a peer. Relays are process IDs, and 0 means none.
type route struct {
	relay     atomic.Uint64 // carries this node's packets to the peer. Only routeLoop changes it.
	requested atomic.Uint64 // either end has asked for this relay since the last check
	working   atomic.Uint64 // this relay has delivered a ping or pong from the peer
	sent      atomic.Bool   // a datagram was sent to the peer since the last check

	// Only routeLoop uses the fields below.
	received  uint64 // peer.received at the last check
	missed    int    // consecutive checks at which an expected direct packet was missing
	remaining int    // checks until relay expires
}

// routeLoop checks the routes to all peers until Close.
func (c *Cluster) routeLoop() {
	for c.sleep(routeCheckInterval) {
		s := c.snap.Load()
		for _, p := range s.byProc {
			c.checkInbound(s, p)
			c.checkOutbound(s, p)
		}
	}
}

// checkInbound looks for a relay if the packets of a peer do not arrive, and asks the peer to use it.
func (c *Cluster) checkInbound(s *snapshot, p *peer) {
	r := &p.route
	sent := r.sent.Swap(false)
	if received := p.received.Load(); received != r.received {
		r.received, r.missed = received, 0
		r.working.Store(0)
		return
	}
	if sent || r.working.Load() != 0 { // an idle peer is not expected to send
		r.missed++
	}
	if r.missed < maxMissedChecks {
		return
	}
	relay := s.byProc[r.working.Swap(0)]
	if relay != nil && s.byName[relay.name] == relay { // replace a leaving member while it still forwards
		r.requested.Store(relay.proc)
		c.sendRouteFrame(p, relay, kindUseRelay)
	} else if relay = s.randomRelay(r.missed%2 == 0); relay != nil {
		c.sendRouteFrame(p, relay, kindRelayPing)
	}
}

// randomRelay returns a member whose packets arrive directly, or nil. Only routeLoop calls it. A stateful
// relay lasts longer, but may not reach the peer, so only every other attempt prefers one.
func (s *snapshot) randomRelay(stateful bool) *peer {
	var candidates []*peer
	for _, p := range s.byName {
		if p.route.missed < maxMissedChecks {
			candidates = append(candidates, p)
		}
	}
	if stateful {
		candidates = preferStateful(candidates)
	}
	if len(candidates) == 0 {
		return nil
	}
	return candidates[rand.IntN(len(candidates))]
}

// checkOutbound starts, renews or ends the use of a relay for the packets to a peer.
func (c *Cluster) checkOutbound(s *snapshot, p *peer) {
	r := &p.route
	if relay := s.byProc[r.requested.Swap(0)]; relay != nil {
		r.remaining = relayChecks
		if r.relay.Swap(relay.proc) == 0 {
			c.log.Warn("cluster: the link to a member has failed, so its packets are relayed; run jatah doctor",
				"member", p.name, "address", p.addr(), "relay", relay.name)
		}
	} else if r.remaining > 0 {
		r.remaining--
		if r.remaining == 0 {
			r.relay.Store(0)
			c.log.Info("cluster: packets to a member are no longer relayed", "member", p.name)
		}
	}
}

// relayFor returns the relay for the packets to a peer, or nil.
func (c *Cluster) relayFor(p *peer) *peer {
	if proc := p.route.relay.Load(); proc != 0 {
		return c.snap.Load().byProc[proc]
	}
	return nil
}

// sendRouteFrame sends a frame directly and through a relay. The frame's id tells the peer which relay that is.
func (c *Cluster) sendRouteFrame(p, relay *peer, k kind) {
	c.sendPacket(p, relay, newPacket(c.inc, p.inc, frame{kind: k, id: relay.proc}))
}

// handleRouteFrame handles the relayed copy of a frame from sendRouteFrame. The direct copy is only counted.
func (c *Cluster) handleRouteFrame(from *peer, f frame) {
	relay := c.snap.Load().byProc[f.id]
	if relay == nil || relay == from {
		return
	}
	from.route.working.Store(relay.proc)
	if f.kind == kindUseRelay {
		from.route.requested.Store(relay.proc)
	}
	if f.kind != kindRelayPong {
		c.sendRouteFrame(from, relay, kindRelayPong)
	}
}

// forward passes another process's packet on to its receiver. first is the kind of its first frame. It does not block.
func (c *Cluster) forward(from *peer, receiver Incarnation, first kind, b []byte) {
	to := c.snap.Load().byProc[process(receiver)]
	if to == nil || to == from {
		c.counters.dropStale.Add(1)
		return
	}
	w := packets.Get().(*packet)
	w.Reset()
	w.Raw(b)
	w.setHop(hopFromRelay)
	if len(b) > headerOverhead+c.space {
		_ = c.spawnStream(&to.forwarded, func() { c.writeStream(to, w) }) // the sender repeats it
		return
	}
	defer packets.Put(w)
	if first == kindUrgent {
		c.writeDatagram(to, w, transport.UrgentPrefix)
	} else {
		c.writeDatagram(to, w)
	}
}
