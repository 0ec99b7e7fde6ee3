package connections

import (
	"errors"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// grace is how long an evicted connection stays open, so that its server can tell the client why.
	grace = 100 * time.Millisecond
	// step is the unit in which a Hold counts, in bytes. Base covers the rest, so a small request takes no shared lock.
	step = 8 << 10
	// maxRead bounds one read of metered input, so that the count never lags far behind.
	maxRead = 16 << 10
	// framing is what Consume allows for bytes that the server never sees, such as those of TLS records.
	framing = 512
)

// ErrEvicted is returned for a connection that the pool has evicted.
var ErrEvicted = errors.New("connections: limit reached, and this client uses the most")

// Conn is a connection of a Pool. It is safe for concurrent use.
//
// Eviction interrupts pending reads and writes. Later reads fail, while writes get a short grace period to send an
// error before the pool closes the connection. The server must still call Close and set each Hold to 0.
type Conn struct {
	net.Conn
	pool    *Pool
	port    Port
	address netip.Addr
	born    uint64        // Pool.clock at the start
	used    atomic.Uint64 // Pool.clock at the last request
	shown   atomic.Pointer[string]
	isOut   atomic.Bool // the pool has evicted the connection
	close   sync.Once

	// Pool.mu guards these fields.
	token     string
	caller    *caller // nil after an eviction, and after Close
	ofAddress *usage
	held      usage
	fixed     int64 // the part of held.bytes that lasts until Close
	waiters   int

	input     input
	handshake handshake
}

// input counts bytes that were read into the buffers of a library, such as net/http.
type input struct {
	mu            sync.Mutex
	perByte, most int
	unconsumed    int
	fresh         bool // there was a read since the last Consume
	hold          Hold
}

func newConn(p *Pool, nc net.Conn, port Port) *Conn {
	c := &Conn{Conn: nc, pool: p, port: port, address: network(nc.RemoteAddr()), fixed: Base}
	c.born = p.clock.Add(1)
	c.input.hold = c.Hold()
	c.Used()
	return c
}

// Unwrap returns the underlying connection, for methods that net.Conn lacks, such as CloseWrite.
func (c *Conn) Unwrap() net.Conn { return c.Conn }

// Err returns ErrEvicted after an eviction, and nil before.
func (c *Conn) Err() error {
	if c.isOut.Load() {
		return ErrEvicted
	}
	return nil
}

// interrupt is called with Pool.mu held, so it must not block. Closing and logging may block, and run later.
func (c *Conn) interrupt(log func()) {
	c.isOut.Store(true)
	_ = c.Conn.SetDeadline(time.Unix(1, 0))
	c.turns().cancel(c)
	time.AfterFunc(grace, func() {
		_ = c.Close()
		log()
	})
}

// Used records that a complete request has arrived.
func (c *Conn) Used() { c.used.Store(c.pool.clock.Load()) }

// Identify attributes the connection to a token that the server has authenticated.
func (c *Conn) Identify(token string) {
	if shown := c.shown.Load(); shown == nil || *shown != token {
		c.move(token)
	}
}

func (c *Conn) move(token string) {
	p := c.pool
	p.lockFor(c.port)
	defer p.mu.Unlock()
	c.shown.Store(&token)
	if c.caller != nil {
		held := p.leave(c)
		c.token = token
		p.join(c)
		p.count(c, held)
	}
}

// AddFixed counts additional bytes until Close. They are protocol overhead and do not affect the eviction order.
func (c *Conn) AddFixed(bytes int64) {
	p := c.pool
	p.lockFor(c.port)
	defer p.mu.Unlock()
	c.addFixed(bytes)
}

func (c *Conn) addFixed(bytes int64) {
	if c.caller != nil {
		c.fixed += bytes
		c.pool.count(c, usage{bytes: bytes})
		c.pool.evictFor(0)
	}
}

// Hold accounts for one allocation of a connection, such as a buffer. It is not safe for concurrent use.
type Hold struct {
	conn  *Conn
	bytes int
}

// Hold returns a new Hold of zero bytes.
func (c *Conn) Hold() Hold { return Hold{conn: c} }

// Set changes the size of the Hold, preferably before the allocation. Growing may evict connections and block until
// they close. If this connection is evicted, Set returns ErrEvicted, and the bytes still count.
func (h *Hold) Set(bytes int) error {
	if h.SetNoWait(bytes) {
		h.conn.AwaitCapacity()
	}
	return h.conn.Err()
}

// SetNoWait is a non-blocking Set for callers that hold a lock. After growing, call [Conn.AwaitCapacity] later.
func (h *Hold) SetNoWait(bytes int) (grew bool) {
	bytes -= bytes % step
	more := bytes - h.bytes
	if more != 0 {
		h.conn.add(int64(more))
		h.bytes = bytes
	}
	return more > 0
}

func (c *Conn) add(bytes int64) {
	p := c.pool
	p.lockFor(c.port)
	defer p.mu.Unlock()
	p.count(c, usage{bytes: bytes})
	if bytes > 0 && c.caller != nil {
		p.evictFor(0)
	}
}

// AwaitCapacity blocks a large connection while evicted connections still hold too much memory.
func (c *Conn) AwaitCapacity() {
	p := c.pool
	p.lockFor(c.port)
	defer p.mu.Unlock()
	p.awaitClosing(c)
}

// MeterInput charges perByte bytes for each byte that Read returns, up to a total of most, until Consume is called.
// MeterInput(0, 0) turns metering off.
func (c *Conn) MeterInput(perByte, most int) {
	in := &c.input
	in.mu.Lock()
	defer in.mu.Unlock()
	in.perByte, in.most = perByte, most
	in.set(0)
}

// Consume records that the server has taken n bytes of metered input and now accounts for them itself.
func (c *Conn) Consume(n int) {
	in := &c.input
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.fresh { // only once for a read, or many small requests would hide the input behind them
		n += framing
	}
	in.fresh = false
	in.set(max(0, in.unconsumed-n))
}

func (in *input) set(unconsumed int) {
	in.unconsumed = min(unconsumed, in.most/max(1, in.perByte))
	_ = in.hold.Set(in.unconsumed * in.perByte) // the next Read fails
}

// Read returns a network error after an eviction, because net/http would blame any other error on the request.
func (c *Conn) Read(b []byte) (int, error) {
	c.endTurn()
	if c.Err() != nil {
		return 0, c.readError()
	}
	n, err := c.readMetered(b)
	if n > 0 && c.handshake.running.Load() {
		c.turns().await(c)
		if c.Err() != nil {
			c.endTurn()
			return 0, c.readError()
		}
	}
	return n, err
}

func (c *Conn) readError() error {
	return &net.OpError{Op: "read", Net: "tcp", Addr: c.RemoteAddr(), Err: ErrEvicted}
}

func (c *Conn) readMetered(b []byte) (int, error) {
	in := &c.input
	in.mu.Lock()
	metered := in.perByte > 0
	in.mu.Unlock()
	if !metered {
		return c.Conn.Read(b)
	}
	n, err := c.Conn.Read(b[:min(len(b), maxRead)])
	if n > 0 {
		in.mu.Lock()
		defer in.mu.Unlock()
		in.fresh = true
		in.set(in.unconsumed + n)
	}
	return n, err
}

// Write lifts the deadline of an eviction, so that the client can get its error.
func (c *Conn) Write(b []byte) (int, error) {
	c.endTurn()
	if c.Err() != nil {
		_ = c.Conn.SetWriteDeadline(time.Time{})
	}
	return c.Conn.Write(b)
}

// Close closes the connection and frees its place.
func (c *Conn) Close() error {
	c.EndHandshake()
	err := c.Conn.Close()
	c.Detach()
	return err
}

// Detach frees the connection's place but leaves it open, for a server that bounds it by other means.
func (c *Conn) Detach() {
	c.EndHandshake()
	c.close.Do(func() {
		c.release()
		c.MeterInput(0, 0)
	})
}

// release frees everything but the Holds, which count as closing until they are set to 0.
func (c *Conn) release() {
	p := c.pool
	p.lockFor(c.port)
	defer p.mu.Unlock()
	if c.caller != nil {
		p.count(c, p.leave(c))
	}
	p.count(c, usage{-c.fixed, -c.held.conns})
	if c.waiters > 0 {
		p.freed.Broadcast()
	}
}
