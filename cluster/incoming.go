package cluster

import (
	"container/list"
	"net"
	"sync"
)

// maxIncoming bounds the incoming streams where the limit of open files is high.
const maxIncoming = 4096

// incoming bounds the open streams that others have dialed. Anybody who reaches the port can open one.
// A member's stream lasts for one exchange. So the oldest stream makes room, and idle strangers lock no member out.
type incoming struct {
	most int

	mu   sync.Mutex
	open list.List // of net.Conn, oldest first
}

// add counts a stream until the returned connection is closed.
func (in *incoming) add(conn net.Conn) net.Conn {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.open.Len() >= in.most {
		_ = in.open.Remove(in.open.Front()).(net.Conn).Close()
	}
	return &incomingConn{Conn: conn, in: in, entry: in.open.PushBack(conn)}
}

type incomingConn struct {
	net.Conn
	in    *incoming
	entry *list.Element
}

// Close closes the stream and frees its place.
func (c *incomingConn) Close() error {
	c.in.mu.Lock()
	c.in.open.Remove(c.entry)
	c.in.mu.Unlock()
	return c.Conn.Close()
}
