package cluster

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// LinkStatus reports which kinds of traffic from this node reach a member and are acknowledged.
type LinkStatus struct {
	Packet    bool          // a small UDP packet
	Full      bool          // a UDP packet of Config.PacketSize
	Stream    bool          // a TCP stream
	RoundTrip time.Duration // of the small packet; 0 unless the response came by UDP
}

// CheckLink tests the direct link to another stateful node with a small packet, a full packet and a stream. It requests
// each response first by UDP and then by TCP, which distinguishes the two directions as well as the two protocols. It
// retransmits lost packets and takes at most a second. It fails if the member is unknown or the node is closed.
func (c *Cluster) CheckLink(ctx context.Context, to string) (LinkStatus, error) {
	p, err := c.peer(to)
	if err != nil {
		return LinkStatus{}, err
	}
	return c.checkLink(ctx, p)
}

func (c *Cluster) checkLink(ctx context.Context, p *peer) (LinkStatus, error) {
	var r LinkStatus
	var wg sync.WaitGroup
	wg.Go(func() { r.Packet, r.RoundTrip = p.rpc.Echo(ctx, 1) })
	wg.Go(func() { r.Full, _ = p.rpc.Echo(ctx, c.MaxMessage()) })
	wg.Go(func() { r.Stream, _ = p.rpc.Echo(ctx, c.MaxMessage()+1) })
	wg.Wait()
	if c.ctx.Err() != nil {
		return LinkStatus{}, ErrClosed
	}
	return r, nil
}

// retryOverTCP runs a push/pull with a peer that has not responded to packets. Usually that peer is dead or did not
// know this process, but the network may also drop them.
func (g *gossip) retryOverTCP(p *peer) {
	if g.pushPull(p.addr()) == nil && p.watched.CompareAndSwap(false, true) {
		g.spawn(func() { g.watchLink(p) })
	}
}

// linkCheckInterval is the time between two checks of a link that drops packets.
const linkCheckInterval = 10 * time.Second

// watchLink logs if a peer responds over TCP but not over UDP. The failure detector falls back to TCP, so it hides this
// fault. It remains in View.LinkErr until packets pass or the peer is gone.
func (g *gossip) watchLink(p *peer) {
	defer p.watched.Store(false)
	for {
		link, _ := g.checkLink(g.ctx, p)
		if link.RoundTrip == 0 || !link.Full { // a peer that was stalled may have resumed just in time for the stream
			link, _ = g.checkLink(g.ctx, p)
		}
		g.mu.Lock()
		direct := link.RoundTrip > 0 && link.Full
		passes := direct || p.rpc.Relay() != nil
		switch {
		case passes, g.peers[p.proc] != p, !p.live():
			p.linkErr = nil
		case link.Stream:
			p.linkErr = g.linkError(p, link)
			g.warn("link", "cluster: the network drops packets between nodes", "error", p.linkErr)
		}
		done := p.linkErr == nil
		g.mu.Unlock()
		g.refreshView()
		if done || !g.sleep(linkCheckInterval) {
			return
		}
	}
}

func (g *gossip) linkError(p *peer, link LinkStatus) error {
	if link.RoundTrip == 0 {
		return fmt.Errorf("%s at %s responds over TCP but not over UDP; "+
			"unless a node is overloaded, open the port for UDP in both directions", p.name, p.addr())
	}
	return fmt.Errorf("%s at %s receives small UDP packets but not those of %d bytes; "+
		"lower Config.PacketSize (cluster.packet_size) on all nodes to fit the MTU", p.name, p.addr(), g.cfg.PacketSize)
}

// PacketsFrom returns how many packets have arrived from a member's process, excluding streams and relayed packets. It
// returns 0 for an unknown name.
func (c *Cluster) PacketsFrom(name string) uint64 {
	if p := c.snap.Load().byName[name]; p != nil {
		return p.rpc.Received()
	}
	return 0
}

// logSmallBuffer logs once if the receive buffer is smaller than requested.
func (g *gossip) logSmallBuffer() {
	if wanted, given := g.transport.ReceiveBuffer(); given < wanted && !g.Addr().Addr().IsLoopback() {
		g.log.Info("cluster: the UDP receive buffer is smaller than requested, "+
			"so packets may be dropped; raise the sysctl net.core.rmem_max",
			"wanted", wanted, "given", given)
	}
}

// PacketSize is the largest UDP payload that this node sends, in bytes.
func (c *Cluster) PacketSize() int { return c.cfg.PacketSize }
