package transport

import (
	"bytes"
	"fmt"
	"log"
	"math"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/jatah-io/jatah/cluster/internal/datagram"
	"github.com/jatah-io/jatah/internal/lib/chans"
	"github.com/jatah-io/jatah/internal/lib/connections"
)

const (
	maxDatagram = 64 << 10
	// receiveBuffer is the requested size of the UDP buffer: one second of packets from 100 nodes. The kernel may give
	// less.
	receiveBuffer = 4 << 20
	// acceptRetry is the pause after a failed accept. The usual cause is a lack of file descriptors.
	acceptRetry = 50 * time.Millisecond
	// readRetry keeps a persistently failing socket from spinning a core.
	readRetry = time.Millisecond
	// packetQueue is the length of the queue for memberlist's packets, which keeps them from delaying ours.
	packetQueue = 1024
	// packetQueueBytes bounds the queue's memory, since anyone can send large packets. A packet is accepted if its size
	// times the queue's length is at most this value, which keeps the total below 8 MiB.
	packetQueueBytes = 1536 << 10
	// streamWeight is the memory cost of one byte of a stream. memberlist reads up to 20 MiB into a doubling buffer before
	// it checks the secret.
	streamWeight = 3
)

// sockets is a memberlist.Transport with one UDP and one TCP socket on the same port. Our own datagrams bypass
// memberlist: the goroutine that reads them also handles them. memberlist's own transport would allocate 64 KiB for
// every packet.
type sockets struct {
	udp     udpSocket
	tcp     *net.TCPListener
	in      *receiveQueue
	pool    *connections.Pool
	packets chan *memberlist.Packet
	streams chan net.Conn
	logger  *log.Logger
	closed  chan struct{}
	wg      sync.WaitGroup
}

// listen opens the sockets. With port 0, the kernel picks a TCP port that may be in use for UDP, so listen retries.
func listen(bind netip.AddrPort, pool *connections.Pool, logger *log.Logger, in *receiveQueue) (*sockets, error) {
	const maxTries = 10
	for tries := 1; ; tries++ {
		t, err := open(bind, pool, logger, in)
		if err == nil || bind.Port() != 0 || tries == maxTries {
			return t, err
		}
	}
}

func open(bind netip.AddrPort, pool *connections.Pool, logger *log.Logger, in *receiveQueue) (*sockets, error) {
	// Package net opens both IP families for either unspecified address, if the system has both.
	tcp, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(bind))
	if err != nil {
		return nil, err
	}
	port := tcp.Addr().(*net.TCPAddr).AddrPort().Port()
	udp, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(bind.Addr(), port)))
	if err != nil {
		_ = tcp.Close()
		return nil, err
	}
	growReceiveBuffer(udp)
	t := &sockets{
		udp: newUDPSocket(udp), tcp: tcp, pool: pool, logger: logger, in: in,
		packets: make(chan *memberlist.Packet, packetQueue), streams: make(chan net.Conn), closed: make(chan struct{}),
	}
	t.in.startReader = func() { t.wg.Go(t.readPackets) } // The old reader still counts in wg, so Wait has not returned.
	t.wg.Go(t.readPackets)
	t.wg.Go(t.acceptStreams)
	return t, nil
}

// growReceiveBuffer requests receiveBuffer bytes, halving the size until the system accepts it.
func growReceiveBuffer(udp *net.UDPConn) {
	for size := receiveBuffer; size >= maxDatagram; size /= 2 {
		if err := udp.SetReadBuffer(size); err == nil {
			return
		}
	}
}

// readBuffers are pooled, because under load a new reader takes over every few milliseconds.
var readBuffers = sync.Pool{New: func() any { return new([maxDatagram]byte) }}

func (t *sockets) readPackets() {
	buf := readBuffers.Get().(*[maxDatagram]byte)
	defer readBuffers.Put(buf)
	for {
		n, from, err := t.udp.ReadFromUDPAddrPort(buf[:])
		now := time.Now()
		if err != nil {
			if !chans.Sleep(t.closed, readRetry) {
				return
			}
			t.logger.Printf("[ERR] memberlist: reading UDP: %v", err)
			continue
		}
		switch {
		case n == 0:
		case isUrgent(buf[:n]):
			t.in.handle(buf[1:n])
		case datagram.HasMagic(buf[:n]):
			if !t.in.deliver(buf[:n]) {
				return
			}
		case len(t.packets)*n > packetQueueBytes:
			t.in.drop()
		default:
			b := bytes.Clone(buf[:n]) // memberlist keeps it in a queue
			if !chans.TrySend(t.packets, &memberlist.Packet{Buf: b, From: net.UDPAddrFromAddrPort(from), Timestamp: now}) {
				t.in.drop()
			}
		}
	}
}

func (t *sockets) acceptStreams() {
	streams := &streamLimiter{limit: min(maxIncoming, connections.FilesForCluster())}
	for {
		tcp, err := t.tcp.AcceptTCP()
		if err == nil {
			conn := t.pool.Admit(connections.WrapTCP(tcp), connections.Cluster)
			conn.MeterInput(streamWeight, math.MaxInt32)
			select {
			case t.streams <- streams.add(conn):
			case <-t.closed:
				_ = conn.Close()
				return
			}
			continue
		}
		if !chans.Sleep(t.closed, acceptRetry) {
			return
		}
		t.logger.Printf("[ERR] memberlist: accepting TCP: %v", err)
	}
}

// FinalAdvertiseAddr returns the bound address, and never fails.
func (t *sockets) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	a := t.tcp.Addr().(*net.TCPAddr)
	return a.IP, a.Port, nil
}

func (t *sockets) WriteTo(b []byte, addr string) (time.Time, error) {
	a, err := netip.ParseAddrPort(addr)
	if err != nil {
		return time.Time{}, fmt.Errorf("jatah: address %q: %w", addr, err)
	}
	err = t.write(b, a)
	return time.Now(), err
}

// write sends a datagram and does not retain b.
func (t *sockets) write(b []byte, to netip.AddrPort) error {
	_, err := t.udp.WriteToUDPAddrPort(b, netip.AddrPortFrom(to.Addr().Unmap(), to.Port()))
	return err
}

func (t *sockets) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	return net.DialTimeout("tcp", addr, timeout)
}

func (t *sockets) PacketCh() <-chan *memberlist.Packet { return t.packets }
func (t *sockets) StreamCh() <-chan net.Conn           { return t.streams }

// Shutdown closes both sockets and waits for their goroutines. Called once.
func (t *sockets) Shutdown() error {
	close(t.closed)
	t.in.close()
	_ = t.tcp.Close()
	_ = t.udp.Close()
	t.wg.Wait()
	return nil
}
