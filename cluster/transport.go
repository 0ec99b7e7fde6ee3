package cluster

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// streamTimeout bounds the life of a stream we dialled. memberlist sets no deadline when it
// sends a message over one, and a peer that stops reading would hold the sender for ever.
const streamTimeout = 30 * time.Second

// transport wraps the real transport and adds three things. Our datagrams bypass memberlist. This package chooses the
// advertised address. Shutdown does not wait for running dials and writes.
type transport struct {
	memberlist.Transport
	aware     memberlist.NodeAwareTransport // the wrapped transport, if it takes names of nodes
	sockets   *sockets                      // the wrapped transport, if it is our sockets
	packets   chan *memberlist.Packet       // memberlist's packets, if sockets is nil
	streams   chan net.Conn                 // memberlist's streams
	routers   sync.WaitGroup
	advertise netip.AddrPort // at the start
	moved     sync.Map       // wire name to "host:port", for processes with a new address

	ctx    context.Context // ended by Shutdown
	cancel context.CancelFunc
	once   sync.Once
}

// wrapTransport wraps Config.Transport. It takes out our datagrams before they reach memberlist's queue.
func wrapTransport(t memberlist.Transport, advertise netip.AddrPort, handle func([]byte), drop func()) *transport {
	w := newTransport(t, advertise)
	w.aware, _ = t.(memberlist.NodeAwareTransport)
	w.packets = make(chan *memberlist.Packet)
	queue := make(chan []byte, datagramQueue)
	w.routers.Go(func() { w.routePackets(queue, handle, drop) })
	w.routers.Go(func() {
		for b := range queue {
			handle(b)
		}
	})
	return w
}

func wrapSockets(t *sockets, advertise netip.AddrPort) *transport {
	w := newTransport(t, advertise)
	w.sockets = t
	return w
}

func newTransport(t memberlist.Transport, advertise netip.AddrPort) *transport {
	w := &transport{Transport: t, advertise: advertise, streams: make(chan net.Conn)}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	return w
}

// datagramQueue is how many datagrams of a given transport wait for their handler.
const datagramQueue = 2048

// routePackets handles urgent datagrams itself, queues our other ones, and passes the rest to memberlist.
func (t *transport) routePackets(queue chan<- []byte, handle func([]byte), drop func()) {
	defer close(queue)
	for {
		select {
		case p := <-t.Transport.PacketCh():
			if isUrgent(p.Buf) {
				handle(p.Buf[1:])
				continue
			}
			if isOurs(p.Buf) {
				select {
				case queue <- p.Buf:
				default:
					drop()
				}
				continue
			}
			select {
			case t.packets <- p:
			case <-t.ctx.Done():
				return
			}
		case <-t.ctx.Done():
			return
		}
	}
}

// PacketCh returns the packets for memberlist.
func (t *transport) PacketCh() <-chan *memberlist.Packet {
	if t.packets == nil {
		return t.Transport.PacketCh()
	}
	return t.packets
}

// sendDatagram sends one of our datagrams and does not keep b.
func (t *transport) sendDatagram(b []byte, to netip.AddrPort, node memberlist.Address) error {
	if t.sockets != nil {
		return t.sockets.write(b, to)
	}
	_, err := t.WriteToAddress(bytes.Clone(b), node)
	return err
}

func (t *transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return t.advertise.Addr().AsSlice(), int(t.advertise.Port()), nil
}

// redirect gives the present address of a process.
func (t *transport) redirect(to memberlist.Address) memberlist.Address {
	if addr, ok := t.moved.Load(to.Name); ok {
		to.Addr = addr.(string)
	}
	return to
}

func (t *transport) WriteToAddress(b []byte, to memberlist.Address) (time.Time, error) {
	to = t.redirect(to)
	if t.aware != nil {
		return t.aware.WriteToAddress(b, to)
	}
	return t.Transport.WriteTo(b, to.Addr)
}

func (t *transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	return t.DialAddressTimeout(memberlist.Address{Addr: addr}, timeout)
}

func (t *transport) DialAddressTimeout(to memberlist.Address, timeout time.Duration) (net.Conn, error) {
	to = t.redirect(to)
	var conn net.Conn
	var err error
	switch {
	case t.sockets != nil:
		d := net.Dialer{Timeout: timeout}
		conn, err = d.DialContext(t.ctx, "tcp", to.Addr)
	case t.aware != nil:
		conn, err = t.aware.DialAddressTimeout(to, timeout)
	default:
		conn, err = t.Transport.DialTimeout(to.Addr, timeout)
	}
	if err != nil {
		return nil, err
	}
	_ = conn.SetDeadline(time.Now().Add(streamTimeout))
	return &trackedConn{conn, context.AfterFunc(t.ctx, func() { _ = conn.Close() })}, nil
}

// Shutdown is safe to call twice. After a failed start, both memberlist and this package call it.
func (t *transport) Shutdown() error {
	var err error
	t.once.Do(func() {
		t.cancel()
		err = t.Transport.Shutdown()
		t.routers.Wait()
	})
	return err
}

// trackedConn is a stream that Shutdown can end.
type trackedConn struct {
	net.Conn
	untrack func() bool
}

func (c *trackedConn) Close() error {
	c.untrack()
	return c.Conn.Close()
}
