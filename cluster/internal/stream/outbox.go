package stream

import (
	"net"
	"sync"
)

const (
	maxTLSRecord = 16 << 10
	// maxPending bounds an outbox. The stream drains it after each record, but TLS also answers each key update of the
	// other end, which may never read.
	maxPending = 2 * maxTLSRecord
)

// outbox lies between TLS and the socket, and keeps what the socket does not take at once. TLS cannot resume a partial
// write, so it could not otherwise write without blocking.
type outbox struct {
	net.Conn
	socket tryWriter // nil: Write blocks as usual

	mu   sync.Mutex
	rest []byte
}

// tryWriter is a socket that can write without blocking: see connections.WrapTCP.
type tryWriter interface{ TryWrite([]byte) (written int) }

// stopBlocking makes Write return at once, if the socket supports that. Call it after the handshake, which never drains
// the outbox.
func (o *outbox) stopBlocking() {
	conn := o.Conn
	if pooled, ok := conn.(interface{ Unwrap() net.Conn }); ok {
		conn = pooled.Unwrap()
	}
	o.socket, _ = conn.(tryWriter)
}

func (o *outbox) blocks() bool { return o.socket == nil }

func (o *outbox) Write(b []byte) (int, error) {
	if o.blocks() {
		return o.Conn.Write(b)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.rest) > maxPending {
		return 0, errQueueFull
	}
	written := 0
	if o.rest == nil {
		written = o.socket.TryWrite(b)
	}
	o.rest = append(o.rest, b[written:]...)
	return len(b), nil
}

// pending returns the bytes that wait for drain, or nil.
func (o *outbox) pending() []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.rest
}

// drain blocks until the socket has taken all bytes. Only one goroutine may call it.
func (o *outbox) drain() error {
	for b := o.pending(); b != nil; b = o.pending() {
		if _, err := o.Conn.Write(b); err != nil {
			return err
		}
		o.mu.Lock()
		if o.rest = o.rest[len(b):]; len(o.rest) == 0 {
			o.rest = nil
		}
		o.mu.Unlock()
	}
	return nil
}
