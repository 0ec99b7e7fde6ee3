package cluster

import (
	"math/rand/v2"
	"net/netip"
	"time"
)

// A process that sends to this node counts it as a member. If this node does not know the process, or takes it for
// dead, their views differ. memberlist may need half a minute to repair that. It tells a newcomer nothing about
// suspected members, and it does not correct a death that was reported with an old incarnation. So the first packet
// from such a process makes this node exchange states at once.

// unknownSenderEvery is the least time between two exchanges for this reason.
const unknownSenderEvery = time.Second

// noteUnknownSender requests an exchange of states after a packet from an unknown process. It does not block.
func (c *Cluster) noteUnknownSender(proc uint64) {
	if !c.ready.Load() || proc == process(c.inc) {
		return
	}
	select {
	case c.unknownSenders <- proc:
	default: // A request is already waiting.
	}
}

// unknownSenderLoop runs the exchanges that noteUnknownSender requests.
func (c *Cluster) unknownSenderLoop() {
	for {
		select {
		case proc := <-c.unknownSenders:
			if a, ok := c.addressToAsk(proc); ok {
				c.counters.unknownSenders.Add(1)
				if err := c.pushPull(a); err != nil {
					c.log.Debug("cluster: asking about an unknown sender", "process", proc, "address", a, "error", err)
				}
			}
		case <-c.ctx.Done():
			return
		}
		if !c.sleep(unknownSenderEvery) {
			return
		}
	}
}

// addressToAsk returns an address at which to ask about an unknown sender. That is the sender's own address if it was a
// member before. Otherwise it is any member's address, because a member must have told the sender about this node.
func (c *Cluster) addressToAsk(proc uint64) (netip.AddrPort, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.meta.State == leaving || c.peers[proc] != nil {
		return netip.AddrPort{}, false
	}
	if p := c.gone[proc]; p != nil {
		return p.addr(), true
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
