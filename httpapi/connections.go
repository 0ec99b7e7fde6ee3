package httpapi

import (
	"cmp"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/internal/openfiles"
)

// DefaultConnections is the default bound of a [Listener]. A connection takes about 10 kB and a file descriptor.
const DefaultConnections = 10_000

// ConnectionStats counts the connections of a [Listener].
type ConnectionStats struct {
	Open             int    // now
	Accepted         uint64 // since the start
	RefusedTotal     uint64 // closed at once because of the total bound
	RefusedByAddress uint64 // closed at once because of the bound for one address
}

// Listener bounds the number of connections. It closes any further connection at once, so that the client tries another
// node. Make it with [NewListener]. It is safe for concurrent use.
type Listener struct {
	net.Listener
	*connections
}

// connections are the bounds and counts that several listeners may share.
type connections struct {
	max, perAddress int
	log             *slog.Logger
	full            occasion

	open                             atomic.Int64
	accepted, refused, refusedByPeer atomic.Uint64

	mu sync.Mutex
	by map[netip.Addr]int // connections of an address, where that is bounded
}

// NewListener bounds the connections of ln. A nil log means slog.Default.
//
// max bounds all connections; 0 means DefaultConnections. It is lowered, with a warning, to three quarters of the
// process's limit of open files. perAddress bounds the connections of one IPv4 address or one IPv6 /64 network.
// 0 means no bound, which is needed behind a proxy.
func NewListener(ln net.Listener, max, perAddress int, log *slog.Logger) *Listener {
	if log == nil {
		log = slog.Default()
	}
	max = cmp.Or(max, DefaultConnections)
	if room := openfiles.ForClients(); max > room {
		log.Warn("max_connections is lowered to fit the limit of open files; raise ulimit -n or LimitNOFILE for more",
			"max_connections", max, "lowered_to", room)
		max = room
	}
	return &Listener{ln, &connections{max: max, perAddress: perAddress, log: log, by: map[netip.Addr]int{}}}
}

// Share bounds another port together with l. Both have the same bounds and Stats. Close each of them separately.
func (l *Listener) Share(other net.Listener) *Listener { return &Listener{other, l.connections} }

// Stats returns the current counts.
func (l *Listener) Stats() ConnectionStats {
	return ConnectionStats{Open: int(l.open.Load()), Accepted: l.accepted.Load(), RefusedTotal: l.refused.Load(),
		RefusedByAddress: l.refusedByPeer.Load()}
}

// Accept returns the next connection that is within the bounds.
func (l *Listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if b := l.admit(c); b != nil {
			return b, nil
		}
		c.Close()
	}
}

// admit counts a connection. It returns nil if a bound is reached.
func (l *Listener) admit(c net.Conn) net.Conn {
	if l.open.Add(1) > int64(l.max) {
		l.open.Add(-1)
		l.refused.Add(1)
		l.warn("all", l.max, c)
		return nil
	}
	b := &boundConn{Conn: c, of: l}
	if l.perAddress > 0 {
		b.peer = network(c.RemoteAddr())
		l.mu.Lock()
		room := l.by[b.peer] < l.perAddress
		if room {
			l.by[b.peer]++
		}
		l.mu.Unlock()
		if !room {
			l.open.Add(-1)
			l.refusedByPeer.Add(1)
			l.warn("one address", l.perAddress, c)
			return nil
		}
	}
	l.accepted.Add(1)
	return b
}

func (l *Listener) warn(of string, most int, c net.Conn) {
	if l.full.comes(time.Now()) {
		l.log.Warn("connections are refused, because too many are open", "of", of, "most", most, "peer",
			c.RemoteAddr().String())
	}
}

// network returns the part of an address that identifies a client. An IPv6 client has a whole /64.
func network(a net.Addr) netip.Addr {
	ap, err := netip.ParseAddrPort(a.String())
	if err != nil {
		return netip.Addr{}
	}
	ip := ap.Addr().Unmap().WithZone("")
	if p, err := ip.Prefix(64); err == nil && ip.Is6() {
		return p.Addr()
	}
	return ip
}

// boundConn gives its place back when it is closed.
type boundConn struct {
	net.Conn
	of   *Listener
	peer netip.Addr
	once sync.Once
}

// Unwrap lets the Redis port make its own system calls.
func (c *boundConn) Unwrap() net.Conn { return c.Conn }

func (c *boundConn) Close() error {
	err := c.Conn.Close()
	c.once.Do(func() {
		l := c.of
		l.open.Add(-1)
		if l.perAddress == 0 {
			return
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.by[c.peer]--; l.by[c.peer] <= 0 {
			delete(l.by, c.peer)
		}
	})
	return err
}

// mostErrors is how many lines a second net/http may log: anybody who can connect can cause them.
const mostErrors = 10

// errorLog logs the lines of net/http as warnings.
type errorLog struct {
	log *slog.Logger

	mu     sync.Mutex
	second int64
	lines  int
	unsaid int
}

// Write takes one line.
func (e *errorLog) Write(line []byte) (int, error) {
	e.mu.Lock()
	now := time.Now().Unix()
	if now != e.second {
		e.second, e.lines = now, 0
	}
	e.lines++
	if e.lines > mostErrors {
		e.unsaid++
		e.mu.Unlock()
		return len(line), nil
	}
	unsaid := e.unsaid
	e.unsaid = 0
	e.mu.Unlock()
	text := strings.TrimRight(string(line), "\n")
	if unsaid > 0 {
		e.log.Warn(text, "others", unsaid)
	} else {
		e.log.Warn(text)
	}
	return len(line), nil
}
