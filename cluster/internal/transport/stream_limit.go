package transport

import (
	"container/list"
	"net"
	"sync"
)

// maxIncoming bounds the incoming streams where the limit of open files is high.
const maxIncoming = 4096

// streamLimiter bounds the open streams that others have dialed. Anybody who reaches the port can open one.
// A member's stream lasts for one exchange. So the oldest stream makes room, and idle outsiders lock no member out.
type streamLimiter struct {
	most int

	mu   sync.Mutex
	open list.List // of net.Conn, oldest first
}

// add counts a stream until the returned connection is closed.
func (in *streamLimiter) add(conn net.Conn) net.Conn {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.open.Len() >= in.most {
		_ = in.open.Remove(in.open.Front()).(net.Conn).Close()
	}
	return &limitedConn{Conn: conn, in: in, entry: in.open.PushBack(conn)}
}

type limitedConn struct {
	net.Conn
	in    *streamLimiter
	entry *list.Element
}

// Close closes the stream and frees its place.
func (c *limitedConn) Close() error {
	c.in.mu.Lock()
	c.in.open.Remove(c.entry)
	c.in.mu.Unlock()
	return c.Conn.Close()
}
