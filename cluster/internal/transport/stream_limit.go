package transport

import (
	"container/list"
	"net"
	"sync"
)

// maxIncoming bounds the incoming streams when the open file limit is high.
const maxIncoming = 4096

// streamLimiter bounds the incoming streams, which anyone who can reach the port may open. Members' streams are short,
// so evicting the oldest one keeps idle outsiders from locking members out.
type streamLimiter struct {
	limit int

	mu   sync.Mutex
	open list.List // of net.Conn, oldest first
}

// add counts a stream until the returned connection is closed.
func (in *streamLimiter) add(conn net.Conn) net.Conn {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.open.Len() >= in.limit {
		_ = in.open.Remove(in.open.Front()).(net.Conn).Close()
	}
	return &limitedConn{Conn: conn, in: in, entry: in.open.PushBack(conn)}
}

type limitedConn struct {
	net.Conn
	in    *streamLimiter
	entry *list.Element
}

// Close closes the stream and frees its slot.
func (c *limitedConn) Close() error {
	c.in.mu.Lock()
	c.in.open.Remove(c.entry)
	c.in.mu.Unlock()
	return c.Conn.Close()
}
