package testnode

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
)

// CPUPeriod is the period of a [CPULimit].
const CPUPeriod = 100 * time.Millisecond

// A CPULimit is the limit of one host, which its node announces. It costs nothing until Throttle is called.
//
// A throttled host neither sends nor receives. Its timers still fire, which is harder on a node than the kernel's
// throttling, because the node cannot notice that it was stopped.
type CPULimit struct {
	freeze, since atomic.Int64 // in nanoseconds
}

// LimitCPU gives host i a CPU limit. Call it before the host's node starts.
func (c *Cluster) LimitCPU(i int) *CPULimit {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cpus[i] = new(CPULimit)
	return c.cpus[i]
}

// Throttle stops the host for so long in each period, the first time after a delay.
func (l *CPULimit) Throttle(freeze, after time.Duration) {
	l.since.Store(time.Now().Add(after).UnixNano())
	l.freeze.Store(int64(freeze))
}

// Wait returns when the host runs. l may be nil.
func (l *CPULimit) Wait() { time.Sleep(l.frozenFor()) }

func (l *CPULimit) frozenFor() time.Duration {
	if l == nil {
		return 0
	}
	elapsed := time.Duration(time.Now().UnixNano() - l.since.Load())
	if elapsed < 0 {
		return 0
	}
	return max(0, time.Duration(l.freeze.Load())-elapsed%CPUPeriod)
}

// withCPULimit returns the transport of host i under its CPU limit, if it has one.
func (c *Cluster) withCPULimit(i int, inner memberlist.Transport) memberlist.Transport {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cpus[i] == nil {
		return inner
	}
	t := &throttled{Transport: inner, outbox: outbox{cpu: c.cpus[i]},
		packets: make(chan *memberlist.Packet), streams: make(chan net.Conn)}
	ctx := c.T.Context()
	go relay(ctx, inner.PacketCh(), t.packets, func(p *memberlist.Packet) *memberlist.Packet { t.cpu.Wait(); return p })
	go relay(ctx, inner.StreamCh(), t.streams, t.wrap)
	return t
}

func relay[T any](ctx context.Context, from <-chan T, to chan<- T, convert func(T) T) {
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case x := <-from:
			select {
			case <-ctx.Done():
			case to <- convert(x):
			}
		}
	}
}

// outbox keeps what a throttled host sends, in order. The sender must not sleep instead: it may hold a mutex, and a
// goroutine that waits for that would stop the bubble's clock.
type outbox struct {
	cpu  *CPULimit
	mu   sync.Mutex
	held []func() // the first one is being sent
}

// hold reports whether it has kept a copy of b, to pass it to send when the host runs again.
func (o *outbox) hold(b []byte, send func([]byte)) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.held) == 0 && o.cpu.frozenFor() == 0 {
		return false
	}
	b = slices.Clone(b)
	if o.held = append(o.held, func() { send(b) }); len(o.held) == 1 {
		go o.drain(o.held[0])
	}
	return true
}

func (o *outbox) drain(next func()) {
	for o.cpu.Wait(); next != nil; {
		next()
		o.mu.Lock()
		if o.held, next = o.held[1:], nil; len(o.held) > 0 {
			next = o.held[0]
		}
		o.mu.Unlock()
	}
}

// throttled is the transport of a host with a CPU limit.
type throttled struct {
	memberlist.Transport
	outbox
	packets chan *memberlist.Packet
	streams chan net.Conn
}

// CPUPeriod tells the node of its limit.
func (*throttled) CPUPeriod() time.Duration { return CPUPeriod }

func (t *throttled) PacketCh() <-chan *memberlist.Packet { return t.packets }

func (t *throttled) StreamCh() <-chan net.Conn { return t.streams }

func (t *throttled) WriteTo(b []byte, to string) (time.Time, error) {
	if t.hold(b, func(b []byte) { _, _ = t.Transport.WriteTo(b, to) }) {
		return time.Now(), nil
	}
	return t.Transport.WriteTo(b, to)
}

func (t *throttled) DialTimeout(to string, timeout time.Duration) (net.Conn, error) {
	conn, err := t.Transport.DialTimeout(to, timeout)
	if err != nil {
		return nil, err
	}
	return t.wrap(conn), nil
}

func (t *throttled) wrap(conn net.Conn) net.Conn {
	return &throttledConn{Conn: conn, outbox: outbox{cpu: t.cpu}}
}

type throttledConn struct {
	net.Conn
	outbox
}

func (c *throttledConn) Read(b []byte) (int, error) {
	defer c.cpu.Wait()
	return c.Conn.Read(b)
}

func (c *throttledConn) Write(b []byte) (int, error) {
	if c.hold(b, func(b []byte) { _, _ = c.Conn.Write(b) }) { // the next call finds the connection broken
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func (c *throttledConn) Close() error {
	if c.hold(nil, func([]byte) { _ = c.Conn.Close() }) {
		return nil
	}
	return c.Conn.Close()
}
