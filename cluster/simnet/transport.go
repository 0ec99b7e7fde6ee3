package simnet

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/jatah-io/jatah/internal/lib/chans"
)

const (
	// maxPacket is the largest payload of a UDP datagram over IPv4.
	maxPacket = 65507
	// socketBuffer is how many packets wait for a host that does not read. Further packets are dropped. About this many
	// full packets fit into the 2 MiB that memberlist requests from the kernel.
	socketBuffer = 1500
	// backlog is how many connections wait to be accepted.
	backlog = 128
	// firstEphemeralPort is the lowest local port of an outgoing connection.
	firstEphemeralPort = 32768
	// synRetry is the initial SYN retransmission timeout. It doubles with each attempt.
	synRetry = time.Second
	// dialLimit bounds dials that have no timeout, as the kernel does.
	dialLimit = 2 * time.Minute
)

// Transport connects one host to the network. Create it with [Network.Transport], and put it into
// [github.com/jatah-io/jatah.Config.Transport] or [memberlist.Config.Transport]. It is safe for concurrent use.
type Transport struct {
	net     *Network
	ap      netip.AddrPort
	addr    string
	udp     *net.UDPAddr
	packets chan *memberlist.Packet
	streams chan net.Conn
	done    chan struct{} // closed by shutdown

	// Guarded by the network's mutex.
	closed  bool
	paused  bool
	held    []*memberlist.Packet // arrived while paused
	pending []*conn              // connected while paused
	conns   map[*conn]struct{}   // this host's ends of streams that it has not closed
}

var _ memberlist.NodeAwareTransport = (*Transport)(nil)

func newTransport(n *Network, ap netip.AddrPort) *Transport {
	return &Transport{
		net:     n,
		ap:      ap,
		addr:    ap.String(),
		udp:     net.UDPAddrFromAddrPort(ap),
		packets: make(chan *memberlist.Packet, socketBuffer),
		streams: make(chan net.Conn, backlog),
		done:    make(chan struct{}),
		conns:   make(map[*conn]struct{}),
	}
}

// Addr returns the normalized address, IP:port.
func (t *Transport) Addr() string { return t.addr }

// FinalAdvertiseAddr is the configured address if there is one, else the transport's own.
func (t *Transport) FinalAdvertiseAddr(ip string, port int) (net.IP, int, error) {
	if ip == "" {
		return t.ap.Addr().AsSlice(), int(t.ap.Port()), nil
	}
	addr, err := netip.ParseAddr(ip)
	if err != nil {
		return nil, 0, fmt.Errorf("%w: advertise address %q, want an IP", ErrAddress, ip)
	}
	return addr.Unmap().AsSlice(), port, nil
}

// WriteTo sends a copy of b as a packet. A nil error does not mean that the packet arrives.
func (t *Transport) WriteTo(b []byte, addr string) (time.Time, error) {
	n := t.net
	n.mu.Lock()
	defer n.mu.Unlock()
	now := time.Now()
	if t.closed {
		return now, fmt.Errorf("%w: transport of %s", ErrClosed, t.addr)
	}
	if len(b) > maxPacket {
		return now, fmt.Errorf("%w: %d bytes, at most %d fit", ErrTooLong, len(b), maxPacket)
	}
	if n.hosts[addr] == nil {
		if _, err := parse(addr); err != nil {
			return now, err
		}
	}
	l := n.link(t.addr, addr)
	l.stats.Packets++
	l.stats.Bytes += uint64(len(b))
	buf := append([]byte(nil), b...)
	if l.From == l.To {
		n.arrive(l, buf) // Loopback has no loss or delay.
		return now, nil
	}
	// Every packet draws the same number of random values, so that changing the conditions does not shift the fate of
	// all later packets.
	c := n.conditions(l)
	lost, twice := l.packets.Float64() < c.Loss, l.packets.Float64() < c.Duplicate
	delay, delayOfCopy := c.delay(l.packets), c.delay(l.packets)
	switch {
	case t.paused:
		l.stats.Muted++
		return now, nil
	case !n.linkOpen(l):
		l.stats.Cut++
		return now, nil
	case lost:
		l.stats.Lost++
	default:
		n.send(l, buf, delay)
	}
	if twice {
		l.stats.Duplicated++
		n.send(l, append([]byte(nil), b...), delayOfCopy)
	}
	return now, nil
}

func (n *Network) send(l *link, buf []byte, delay time.Duration) {
	l.stats.InFlight++
	n.schedule(event{at: n.now() + delay, link: l, buf: buf})
}

// WriteToAddress is WriteTo; the name is not used.
func (t *Transport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	return t.WriteTo(b, a.Addr)
}

// PacketCh returns the channel of incoming packets. It is never closed.
func (t *Transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// StreamCh returns the channel of incoming connections. It is never closed.
func (t *Transport) StreamCh() <-chan net.Conn { return t.streams }

// receive puts a packet into the socket buffer. It returns false if the buffer is full.
func (t *Transport) receive(sender *Transport, from string, buf []byte) bool {
	p := &memberlist.Packet{Buf: buf, Timestamp: time.Now()}
	if sender != nil {
		p.From = sender.udp
	} else {
		p.From = net.UDPAddrFromAddrPort(netip.MustParseAddrPort(from)) // it has crashed since
	}
	if t.paused {
		if len(t.held)+len(t.packets) >= socketBuffer {
			return false
		}
		t.held = append(t.held, p)
		return true
	}
	return chans.TrySend(t.packets, p)
}

func (t *Transport) resume() {
	t.paused = false
	now := time.Now()
	for _, p := range t.held {
		p.Timestamp = now // memberlist stamps when it reads, not when the kernel received
		t.packets <- p    // This cannot block: held and the channel share one bound.
	}
	t.held = nil
	for _, c := range t.pending {
		t.streams <- c // likewise
	}
	t.pending = nil
	for c := range t.conns {
		c.in.wake()
		c.out.wake()
	}
}

// DialTimeout opens a stream, which takes one round trip. It fails with ECONNREFUSED if the address has no host. Like
// TCP, it retries after 1, 2, 4 ... seconds without a response, until the timeout. A timeout of 0 or less means two
// minutes.
func (t *Transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	if timeout <= 0 {
		timeout = dialLimit
	}
	ap, err := parse(addr)
	if err != nil {
		return nil, err
	}
	n := t.net
	to := ap.String()
	fail := func(err error) (net.Conn, error) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Source: net.TCPAddrFromAddrPort(t.ap),
			Addr: net.TCPAddrFromAddrPort(ap), Err: err}
	}
	n.mu.Lock()
	n.link(t.addr, to).stats.Dials++
	n.mu.Unlock()
	deadline := n.now() + timeout
	for retry := synRetry; ; retry *= 2 {
		rtt, sent := t.handshake(to)
		if sent && n.now()+rtt <= deadline {
			if err := t.sleep(rtt); err != nil {
				return fail(err)
			}
			c, err := t.connect(to, ap)
			if err != nil {
				return fail(err)
			}
			if c != nil {
				return c, nil
			}
		}
		left := deadline - n.now()
		if err := t.sleep(min(retry, left)); err != nil {
			return fail(err)
		}
		if left <= retry {
			return fail(os.ErrDeadlineExceeded)
		}
	}
}

// DialAddressTimeout is DialTimeout; the name is not used.
func (t *Transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return t.DialTimeout(a.Addr, timeout)
}

// handshake decides whether an attempt to connect gets through both ways, and how long it takes.
func (t *Transport) handshake(to string) (rtt time.Duration, sent bool) {
	n := t.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if t.paused || !n.pathOpen(t.addr, to) {
		return 0, false
	}
	if t.addr == to {
		return 0, true
	}
	there, back := n.link(t.addr, to), n.link(to, t.addr)
	ct, cb := n.conditions(there), n.conditions(back)
	lostThere := there.stream.Float64() < ct.Loss
	lostBack := back.stream.Float64() < cb.Loss
	rtt = between(there.stream, ct.DelayMin, ct.DelayMax) + between(back.stream, cb.DelayMin, cb.DelayMax)
	return rtt, !lostThere && !lostBack
}

// connect creates both ends of a stream. It returns nil, nil if the handshake was lost.
func (t *Transport) connect(to string, ap netip.AddrPort) (*conn, error) {
	n := t.net
	n.mu.Lock()
	defer n.mu.Unlock()
	peer := n.hosts[to]
	switch {
	case t.closed:
		return nil, ErrClosed
	case !n.pathOpen(t.addr, to):
		return nil, nil
	case peer == nil:
		return nil, os.NewSyscallError("connect", syscall.ECONNREFUSED)
	case len(peer.streams)+len(peer.pending) >= backlog:
		return nil, nil
	}
	n.ports++
	if n.ports > 65535 {
		n.ports = firstEphemeralPort
	}
	client, server := newStream(t, peer, netip.AddrPortFrom(t.ap.Addr(), uint16(n.ports)), ap)
	if peer.paused {
		peer.pending = append(peer.pending, server) // the kernel connects, the process accepts later
	} else {
		peer.streams <- server
	}
	n.link(t.addr, to).stats.Connected++
	return client, nil
}

// sleep ends early when the host shuts down. Without a delay it sets no timer, because select would choose at random
// between an expired timer and the shutdown.
func (t *Transport) sleep(d time.Duration) error {
	if d <= 0 && chans.Closed(t.done) || d > 0 && !chans.Sleep(t.done, d) {
		return ErrClosed
	}
	return nil
}

// Shutdown takes the host off the network. Open streams are reset, but the bytes of closed streams still arrive. It is
// safe to call twice.
func (t *Transport) Shutdown() error {
	t.net.mu.Lock()
	defer t.net.mu.Unlock()
	t.shutdown()
	return nil
}

func (t *Transport) shutdown() {
	if t.closed {
		return
	}
	t.closed = true
	close(t.done)
	for c := range t.conns {
		c.abort()
	}
	t.held, t.pending = nil, nil
	delete(t.net.hosts, t.addr)
	if len(t.net.hosts) == 0 {
		t.net.drain()
	}
}
