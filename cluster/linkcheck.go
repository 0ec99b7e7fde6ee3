package cluster

import (
	"context"
	"sync"
	"time"
)

// LinkStatus says which kinds of traffic from this node arrive at a member. A kind counts only if the member's answer came
// back.
type LinkStatus struct {
	Packet    bool          // a small UDP packet
	Full      bool          // a UDP packet of Config.PacketSize
	Stream    bool          // a TCP stream
	RoundTrip time.Duration // of the small packet; 0 if no packet answered it
}

// echoTimeout is how long an echo request waits for an answer in packets, and then again for one over a stream.
const echoTimeout = 500 * time.Millisecond

// The ways in which an echo request asks to be answered. Its first byte is one of them, and the rest is padding.
const (
	answerInPacket = iota
	answerOverStream
)

// CheckLink tests the direct link to a member with a small packet, a full packet and a stream. It asks for each answer
// in a packet first, and then over a stream. So it can tell the two directions apart, and UDP from TCP. It repeats lost
// packets and takes at most a second. Errors: ErrUnknownMember, ErrClosed.
func (c *Cluster) CheckLink(ctx context.Context, to string) (LinkStatus, error) {
	p, err := c.peer(to)
	if err != nil {
		return LinkStatus{}, err
	}
	var r LinkStatus
	var wg sync.WaitGroup
	wg.Go(func() { r.Packet, r.RoundTrip = c.echo(ctx, p, 1) })
	wg.Go(func() { r.Full, _ = c.echo(ctx, p, c.MaxMessage()) })
	wg.Go(func() { r.Stream, _ = c.echo(ctx, p, c.space) })
	wg.Wait()
	if c.ctx.Err() != nil {
		return LinkStatus{}, ErrClosed
	}
	return r, nil
}

// echo sends one request of size bytes. It asks for the answer in a packet first, and then over a stream.
func (c *Cluster) echo(ctx context.Context, p *peer, size int) (arrived bool, took time.Duration) {
	for _, answer := range []byte{answerInPacket, answerOverStream} {
		step, cancel := context.WithTimeout(ctx, echoTimeout)
		begin := time.Now()
		body := make([]byte, size)
		body[0] = answer
		_, err := c.roundTrip(step, p, kindEcho, body)
		cancel()
		if err == nil {
			if answer == answerInPacket {
				took = max(1, time.Since(begin))
			}
			return true, took
		}
	}
	return false, 0
}

// answerEcho returns the answer to an echo request.
func (c *Cluster) answerEcho(request []byte) []byte {
	if len(request) > 0 && request[0] == answerOverStream {
		return make([]byte, c.space) // too large for a packet
	}
	return nil
}

// PacketsFrom returns how many packets have arrived from a member's process, not counting streams and relayed packets.
// It is 0 for an unknown name.
func (c *Cluster) PacketsFrom(name string) uint64 {
	if p := c.snap.Load().byName[name]; p != nil {
		return p.heard.Load()
	}
	return 0
}

// ReceiveBuffer returns the requested and the actual size of the UDP receive buffer, in bytes. Both are 0 if the size
// is unknown, as with a Transport.
func (c *Cluster) ReceiveBuffer() (wanted, given int) { return c.transport.ReceiveBuffer() }

// logSmallBuffer logs once if the receive buffer is smaller than requested.
func (c *Cluster) logSmallBuffer() {
	if wanted, given := c.ReceiveBuffer(); given < wanted && !c.Addr().Addr().IsLoopback() {
		c.log.Info("cluster: the kernel gives a smaller receive buffer than requested, "+
			"so packets may be lost and sent again; raise the sysctl net.core.rmem_max",
			"wanted", wanted, "given", given)
	}
}

// PacketSize is the largest UDP payload that this node sends, in bytes.
func (c *Cluster) PacketSize() int { return c.cfg.PacketSize }

// BoundPort returns the port of this node's sockets, or 0 with a Transport. Advertise may give Addr another port.
func (c *Cluster) BoundPort() uint16 { return c.transport.BoundPort() }
