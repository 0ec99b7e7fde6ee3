package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/jatah-io/jatah/cluster/internal/stream"
	"github.com/jatah-io/jatah/cluster/internal/transport"
	"github.com/jatah-io/jatah/internal/lib/wire"
)

// A tunnel is a stream between two stateful nodes. While it is open, it carries their datagrams in both directions,
// including memberlist's:
//
//  1. A node tests a link when it joins, and when the link stalls. A full UDP packet must pass each way.
//  2. If the test fails, the node dials the other one as a stateless node would. Each end sends on the stream once it
//     has the other's greeting.
//  3. The node that has dialed goes on testing, and closes the stream when UDP works again.

const (
	// linkPause is the least time between two tests of a link, and failedLinkPause that after a failed test.
	linkPause       = time.Second
	failedLinkPause = 5 * time.Second
	// healedAfter is how many tests in a row must pass before a tunnel closes.
	healedAfter = 3
)

var errNoTunnels = errors.New("its version of Jatah needs UDP")

// watchLink tests the link to a peer in the background, and opens a tunnel if needed. It does not block.
func (g *gossip) watchLink(p *peer) {
	if g.transport.Tunnel(p.wire) != nil || !p.watched.CompareAndSwap(false, true) {
		return
	}
	g.spawn(func() {
		defer p.watched.Store(false)
		for g.setLinkErr(p, g.repairLink(p)) && g.sleep(failedLinkPause) {
		}
		g.sleep(linkPause)
	})
}

// watchMembers tests the links of a joining node. Without UDP, it thus has all its tunnels before it owns keys.
func (g *gossip) watchMembers() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, p := range g.peers {
		if p.live() && p.meta.State == active {
			g.watchLink(p)
		}
	}
}

// repairLink keeps a tunnel open for as long as UDP fails. It returns an error if the peer responds, but accepts none.
func (g *gossip) repairLink(p *peer) error {
	for failed := !p.rpc.TestUDP(g.ctx, g.stragglerTimeout()); failed && g.transport.Tunnel(p.wire) == nil; {
		s, err := g.dialTunnel(p)
		if s == nil {
			// The peer may have been stalled, or may not have known this process.
			if err != nil && g.pushPull(p.addr()) == nil && !p.rpc.TestUDP(g.ctx, g.udpTimeout()) {
				return err
			}
			break
		}
		failed = g.runTunnel(p, s)
	}
	return nil
}

// udpTimeout is for a test that is in no hurry. It is generous, because a distant peer is not a failed link.
func (g *gossip) udpTimeout() time.Duration { return max(time.Second, g.pingTimeout) }

// dialTunnel returns neither a stream nor an error if the peer does not respond.
func (g *gossip) dialTunnel(p *peer) (s *stream.Stream, err error) {
	g.mu.Lock()
	wanted, supported := g.peers[p.proc] == p && p.live(), p.meta.Tunnels
	g.mu.Unlock()
	if !wanted {
		return nil, nil
	}
	conn, err := g.transport.DialTimeout(p.addr().String(), g.pingTimeout)
	if err != nil {
		return nil, nil
	}
	switch hello, failed := stream.Hail(conn); {
	case failed != nil, hello.Process != p.proc:
	case !supported:
		err = errNoTunnels
	default:
		s, err = g.tunnels.Connect(conn, hello, p.proc)
	}
	if s == nil {
		_ = conn.Close()
	}
	return s, err
}

// runTunnel serves a stream that this node has dialed, until UDP works or the peer is gone. It reports whether the
// stream has ended while it was needed.
func (g *gossip) runTunnel(p *peer, s *stream.Stream) (redial bool) {
	ctx, cancel := context.WithCancel(g.ctx)
	defer cancel()
	t := g.newTunnel(s, p.wire, p.proc, process(g.inc) < p.proc)
	defer g.closeTunnel(t)
	g.spawn(func() {
		defer cancel()
		_ = s.Receive(func(typ stream.Type, b []byte) error { return g.handleTunnel(t, typ, b) })
	})
	needed := false
	for passed := 0; g.snap.Load().byProc[p.proc] == p; {
		pause := linkPause
		if p.rpc.TestUDP(ctx, g.udpTimeout()) {
			if passed++; !needed {
				return false // it was a false alarm
			} else if passed == healedAfter {
				g.log.Info("cluster: UDP to a member works again", "member", p.name)
				return false
			}
		} else if ctx.Err() == nil {
			if !needed {
				g.log.Info("cluster: UDP to a member fails, so its packets use TCP", "member", p.name, "address", p.addr())
			}
			needed, passed, pause = true, 0, failedLinkPause
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return needed
		}
	}
	return false
}

// tunnel is one end of a tunnel.
type tunnel struct {
	transport.Tunnel
	wire string // of the other end
	proc uint64
	from net.Addr
}

// newTunnel greets the other end. If both ends dial at once, they keep the stream that is preferred.
func (g *gossip) newTunnel(s *stream.Stream, wireName string, proc uint64, preferred bool) *tunnel {
	g.mu.Lock()
	defer g.mu.Unlock()
	s.Update(stream.Greeting, wire.Marshal(greeting{Self: g.identity()}))
	return &tunnel{transport.Tunnel{Stream: s, Preferred: preferred}, wireName, proc, pingAddr(s.String())}
}

func (g *gossip) handleTunnel(t *tunnel, typ stream.Type, b []byte) error {
	switch typ {
	case stream.Packet:
		g.transport.Inject(b, t.from)
	case stream.Greeting:
		if unused := g.transport.AddTunnel(t.wire, &t.Tunnel); unused != nil {
			time.AfterFunc(drainTime, unused.Close)
		}
		if p := g.snap.Load().byProc[t.proc]; p != nil {
			g.setLinkErr(p, nil)
			p.rpc.Retransmit()
		}
	}
	return nil
}

// closeTunnel returns to UDP, and lets the stream deliver what is in flight.
func (g *gossip) closeTunnel(t *tunnel) {
	g.transport.RemoveTunnel(t.wire, &t.Tunnel)
	time.AfterFunc(drainTime, t.Close)
}

// setLinkErr records why a peer has neither UDP nor a tunnel, and reports whether that is still so. The failure
// detector falls back to TCP, so it hides this fault.
func (g *gossip) setLinkErr(p *peer, why error) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	before := p.linkErr
	p.linkErr = nil
	if why != nil && p.rpc.Relay() == nil {
		p.linkErr = fmt.Errorf("%s at %s responds over TCP but not over UDP, and accepts no stream instead (%w); "+
			"open the port for UDP packets of %d bytes in both directions", p.name, p.addr(), why, g.cfg.PacketSize)
		g.warn("link", "cluster: the network drops packets between nodes", "error", p.linkErr)
	}
	if before != nil || p.linkErr != nil {
		g.refreshView()
	}
	return p.linkErr != nil
}
