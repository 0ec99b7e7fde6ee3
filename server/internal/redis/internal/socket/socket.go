// Package socket reads and writes the connection of a client that sends pipelines.
//
// Many clients write a whole pipeline before they read the first reply. A server that blocks in Write stops reading,
// and then both sides wait for ever. So Write here keeps a bounded backlog, which a second goroutine sends.
package socket

import (
	"bytes"
	"io"
	"net"
	"sync"
	"time"

	"github.com/jatah-io/jatah/internal/connections"
)

const (
	// Write waits while the backlog exceeds maxBacklog bytes, or smallBacklog while the pool's memory is tight.
	maxBacklog   = 32 << 20
	smallBacklog = 64 << 10
	// chunk is the size up to which small writes are joined in the backlog, in bytes.
	chunk = 16 << 10
	// writeTime is how long a client may take to read one chunk.
	writeTime = 30 * time.Second
	// lingerTime is how long Finish waits for the client to close its side.
	lingerTime = 250 * time.Millisecond
)

// Conn is a connection with a backlog. Only one goroutine may call Write, Pump and Finish.
type Conn struct {
	*connections.Conn
	direct direct

	mu      sync.Mutex
	sent    sync.Cond // signals that backlog has shrunk
	queue   [][]byte
	backlog int // bytes in queue, and in the chunk that is being sent
	hold    connections.Hold
	err     error
}

// New wraps a connection. The backlog counts against the connection's pool.
func New(pooled *connections.Conn) *Conn {
	c := &Conn{Conn: pooled, hold: pooled.Hold()}
	c.sent.L = &c.mu
	c.direct.init(pooled.Unwrap())
	return c
}

// Write sends b, or adds it to the backlog. An error may be that of an earlier Write.
func (c *Conn) Write(b []byte) (int, error) {
	queued, err := c.sendOrEnqueue(b)
	if queued {
		c.AwaitCapacity() // without the lock, so that the backlog can drain meanwhile
	}
	return len(b), err
}

func (c *Conn) sendOrEnqueue(b []byte) (queued bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	rest := b
	if c.backlog == 0 && c.err == nil {
		rest = b[c.direct.tryWrite(b):]
	}
	queued = len(rest) > 0 && c.err == nil
	if queued {
		c.enqueue(rest)
	}
	for c.isFull() {
		c.sent.Wait()
	}
	return queued, c.err
}

func (c *Conn) isFull() bool {
	if c.backlog <= smallBacklog {
		return false
	}
	return c.backlog > maxBacklog || c.Tight()
}

// count notes a change of the backlog. Joined writes leave spare capacity in their chunks.
func (c *Conn) count(more int) {
	c.backlog += more
	c.hold.SetNoWait(c.backlog + c.backlog/4) // an eviction ends the sending by itself
}

func (c *Conn) enqueue(b []byte) {
	if c.backlog == 0 {
		go c.send()
	}
	if last := len(c.queue) - 1; last >= 0 && len(c.queue[last]) < chunk {
		c.queue[last] = append(c.queue[last], b...)
	} else {
		c.queue = append(c.queue, bytes.Clone(b))
	}
	c.count(len(b))
}

// send empties the backlog. After an error it discards the rest.
func (c *Conn) send() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.queue) > 0 {
		b := c.queue[0]
		c.queue[0] = nil
		c.queue = c.queue[1:]
		if c.err == nil {
			c.mu.Unlock()
			err := c.writeInTime(b)
			c.mu.Lock()
			c.err = err
		}
		c.count(-len(b))
		c.sent.Signal()
	}
}

// writeInTime ignores the errors of deadlines: they mean a closed connection, which Write reports too.
func (c *Conn) writeInTime(b []byte) error {
	_ = c.Conn.SetWriteDeadline(time.Now().Add(writeTime))
	_, err := c.Conn.Write(b)
	_ = c.Conn.SetWriteDeadline(time.Time{})
	if err != nil {
		c.Abort() // Pump may be waiting in Write for this goroutine
	}
	return err
}

// SetWriteDeadline does nothing. Package tls sets a deadline when it closes, and that would truncate the backlog.
func (c *Conn) SetWriteDeadline(time.Time) error { return nil }

// Backlog returns the number of bytes that wait to be sent.
func (c *Conn) Backlog() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.backlog
}

// Abort closes the connection in the background. Close itself waits for Pump, and so for a command that is running.
func (c *Conn) Abort() {
	go func() { _ = c.Close() }()
}

// Finish sends the backlog and closes the connection.
func (c *Conn) Finish() {
	defer func() { _ = c.Close() }()
	c.mu.Lock()
	for c.backlog > 0 {
		c.sent.Wait()
	}
	c.mu.Unlock()
	// Closing with unread input resets the connection, and the client would lose the last replies.
	tcp, ok := c.Unwrap().(*net.TCPConn)
	if !ok {
		return
	}
	if err := tcp.CloseWrite(); err == nil {
		_ = c.SetReadDeadline(time.Now().Add(lingerTime))
		_, _ = io.Copy(io.Discard, c.Conn) // until the client closes, or the deadline
	}
}
