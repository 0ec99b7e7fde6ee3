package cluster

import (
	"context"
	"sync"
	"time"
)

// echoTimeout is how long CheckLink waits for the responses.
const echoTimeout = time.Second

// LinkStatus reports which kinds of traffic from this node reach a member and are acknowledged in a packet. Packets use
// the tunnel, if there is one.
type LinkStatus struct {
	Packet bool // a small packet
	Full   bool // a packet of Config.PacketSize
	Stream bool // a new TCP stream
}

// CheckLink tests the direct link to another stateful node with a small packet, a full packet and a stream. It
// retransmits lost packets and takes at most a second. It fails if the member is unknown or the node is closed.
func (c *Cluster) CheckLink(ctx context.Context, to string) (LinkStatus, error) {
	p, err := c.peer(to)
	if err != nil {
		return LinkStatus{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, echoTimeout)
	defer cancel()
	var r LinkStatus
	var wg sync.WaitGroup
	wg.Go(func() { r.Packet = p.rpc.Echo(ctx, 1) })
	wg.Go(func() { r.Full = p.rpc.Echo(ctx, c.MaxMessage()) })
	wg.Go(func() { r.Stream = p.rpc.Echo(ctx, c.MaxMessage()+1) })
	wg.Wait()
	if c.ctx.Err() != nil {
		return LinkStatus{}, ErrClosed
	}
	return r, nil
}

// PacketsFrom returns how many packets have arrived from a member's process, excluding large and relayed ones. It
// returns 0 for an unknown name.
func (c *Cluster) PacketsFrom(name string) uint64 {
	if p := c.snap.Load().byName[name]; p != nil {
		return p.rpc.Received()
	}
	return 0
}

// logSmallBuffer logs once if the receive buffer is smaller than requested.
func (g *gossip) logSmallBuffer() {
	wanted, given := g.transport.ReceiveBuffer()
	if given > 0 && given < wanted && !g.Addr().Addr().IsLoopback() {
		g.log.Info("cluster: the UDP receive buffer is smaller than requested, "+
			"so packets may be dropped; raise the sysctl net.core.rmem_max",
			"wanted", wanted, "given", given)
	}
}

// PacketSize is the largest UDP payload that this node sends, in bytes.
func (c *Cluster) PacketSize() int { return c.cfg.PacketSize }
