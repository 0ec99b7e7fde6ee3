package cluster

import (
	"math/rand/v2"
	"net/netip"
	"time"
)

// A process that sends to this node considers it a member. If this node does not know the sender, or considers it dead,
// their views differ. memberlist may take 30 seconds to repair that: it tells a joining node nothing about suspected
// members, and it does not correct a death reported with an old incarnation. The first packet from such a process
// therefore triggers an immediate push/pull.

// unknownSenderInterval is the minimum time between two such push/pulls.
const unknownSenderInterval = time.Second

// noteUnknownSender schedules a push/pull after a packet from an unknown process. It does not block.
func (c *Cluster) noteUnknownSender(proc uint64) {
	if !c.ready.Load() || proc == process(c.inc) {
		return
	}
	select {
	case c.unknownSenders <- proc:
	default: // A request is already waiting.
	}
}

// unknownSenderLoop runs the push/pulls that noteUnknownSender schedules.
func (c *Cluster) unknownSenderLoop() {
	for {
		select {
		case proc := <-c.unknownSenders:
			if a, ok := c.pushPullTarget(proc); ok {
				c.counters.unknownSenders.Add(1)
				if err := c.pushPull(a); err != nil {
					c.log.Debug("cluster: push/pull for an unknown sender failed", "process", proc, "address", a, "error", err)
				}
			}
		case <-c.ctx.Done():
			return
		}
		if !c.sleep(unknownSenderInterval) {
			return
		}
	}
}

// pushPullTarget returns an address from which to learn about an unknown sender: its own if it may have returned, and
// otherwise a random peer's, because some member must have told the sender about this node.
func (c *Cluster) pushPullTarget(proc uint64) (netip.AddrPort, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.meta.State == leaving || c.peers[proc] != nil {
		return netip.AddrPort{}, false
	}
	for _, t := range c.processes {
		if t.proc == proc && !t.left {
			return t.addr(), true
		}
	}
	var addrs []netip.AddrPort
	for _, p := range c.peers {
		if p.live() {
			addrs = append(addrs, p.addr())
		}
	}
	if len(addrs) == 0 {
		return netip.AddrPort{}, false
	}
	return addrs[rand.IntN(len(addrs))], true
}
