package transport

import (
	"bytes"
	"net"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/jatah-io/jatah/cluster/internal/stream"
	"github.com/jatah-io/jatah/internal/lib/lazymap"
)

// Tunnel is a stream that carries the datagrams for one process instead of UDP.
type Tunnel struct {
	*stream.Stream
	Preferred bool // only another preferred tunnel replaces it
	removed   bool // guarded by Transport.tunnelsMu
}

// Tunnel returns the tunnel to the process with this memberlist name, or nil.
func (t *Transport) Tunnel(name string) *Tunnel {
	tunnel, _ := lazymap.Load(&t.tunnels, name)
	return tunnel
}

// AddTunnel begins to send on a tunnel. If the process then has two, it returns the one that the caller must close.
func (t *Transport) AddTunnel(name string, tunnel *Tunnel) (unused *Tunnel) {
	t.tunnelsMu.Lock()
	defer t.tunnelsMu.Unlock()
	old := t.Tunnel(name)
	switch {
	case old == tunnel, tunnel.removed:
		return nil
	case old != nil && old.Preferred && !tunnel.Preferred:
		return tunnel
	}
	lazymap.Store(&t.tunnels, name, tunnel)
	return old
}

// RemoveTunnel undoes AddTunnel, even one that is yet to come.
func (t *Transport) RemoveTunnel(name string, tunnel *Tunnel) {
	t.tunnelsMu.Lock()
	defer t.tunnelsMu.Unlock()
	tunnel.removed = true
	if t.Tunnel(name) == tunnel {
		lazymap.Delete(&t.tunnels, name)
	}
}

// Inject receives a datagram from a tunnel, and does not retain it. Only an urgent one is handled on the caller's
// goroutine, so that a slow handler drops packets as with UDP, and does not stall the stream.
func (t *Transport) Inject(b []byte, from net.Addr) {
	if !isUrgent(b) && (len(t.queue)+len(t.packets))*len(b) > packetQueueBytes {
		t.drop()
		return
	}
	t.route(&memberlist.Packet{Buf: bytes.Clone(b), From: from, Timestamp: time.Now()})
}
