package redisapi

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/jatah-io/jatah/internal/connections"
	"github.com/jatah-io/jatah/redisapi/internal/resp"
	"github.com/jatah-io/jatah/redisapi/internal/socket"
)

const (
	// firstBuffer is the input buffer of a new connection, and the longest command before AUTH, in bytes.
	firstBuffer = 4 << 10
	// keptBuffer is the largest buffer that a connection keeps for reuse, in bytes.
	keptBuffer = 32 << 10
	// keptArgs is the same for lists of arguments, in elements.
	keptArgs = 256
	// argBytes is the size of an element of such a list.
	argBytes = 24
	// handshakeWeight is what a byte of a TLS handshake takes in memory, and maxHandshake is the most in all.
	handshakeWeight = 4
	maxHandshake    = 2 << 20
	// authTime is how long a new connection has for the TLS handshake and AUTH.
	authTime = 10 * time.Second
	// A connection that has sent busyReads times is read with socket.Conn.Pump for the next pumpTime.
	busyReads = 16
	pumpTime  = time.Second
)

// conn is one connection. One goroutine reads its commands, runs them and writes the replies.
type conn struct {
	server   *Server
	id       int64
	socket   *socket.Conn
	stream   io.ReadWriter // socket, or TLS on top of it
	commands atomic.Uint64

	in      []byte   // input that has not been run yet
	args    [][]byte // of the present command; they point into in
	out     resp.Writer
	hold    connections.Hold
	growing int  // bytes that in is about to grow by
	closing bool // run no more commands

	auth       *Auth // has judged password
	password   string
	authorized bool
	name       string // from CLIENT SETNAME
	wouldCache bool   // CLIENT CACHING has announced the next read

	pipeline pipeline
	multi    transaction
}

func newConn(s *Server, pooled *connections.Conn, id int64) *conn {
	c := &conn{server: s, id: id, socket: socket.New(pooled), hold: pooled.Hold(), in: make([]byte, 0, firstBuffer)}
	c.stream = c.socket
	return c
}

func (c *conn) serve() {
	defer c.hold.Set(0)
	defer c.socket.Finish()
	c.readUntil(time.Now().Add(authTime))
	if config := c.server.cfg.TLS; config != nil {
		c.socket.BeginHandshake()
		c.socket.MeterInput(handshakeWeight, maxHandshake)
		secure := tls.Server(c.socket, config)
		err := secure.Handshake()
		c.socket.EndHandshake()
		if err != nil {
			if !errors.Is(err, io.EOF) {
				c.warn("a TLS handshake on the Redis port failed", "error", fmt.Sprintf("%.1024v", err))
			}
			return
		}
		c.socket.MeterInput(0, 0)
		defer secure.CloseWrite()
		c.stream = secure
	}
	defer c.tellOfEviction()
	c.checkAccess()
	c.flush()
	for reads := 1; !c.closing; reads++ {
		n, err := c.stream.Read(c.room())
		if !c.received(n) || err != nil {
			return
		}
		if reads%busyReads == 0 && c.authorized && c.server.cfg.TLS == nil {
			c.pump()
		}
	}
}

// pump serves a busy connection for a while with fewer system calls.
func (c *conn) pump() {
	c.readUntil(time.Now().Add(pumpTime))
	if err := c.socket.Pump(c.room, c.received); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.closing = true
	}
	c.readUntil(time.Time{})
}

// readUntil sets the deadline of reads. It never undoes the deadline of Shutdown or of an eviction.
func (c *conn) readUntil(deadline time.Time) {
	c.socket.SetReadDeadline(deadline)
	if c.server.stopping.Err() != nil || c.socket.Err() != nil {
		c.socket.SetReadDeadline(time.Now())
	}
}

// room is where the next input goes.
func (c *conn) room() []byte { return c.in[len(c.in):cap(c.in)] }

// received runs the commands that n more bytes of input complete, and sends their replies in one write.
// It reports whether the connection goes on.
func (c *conn) received(n int) bool {
	c.checkAccess()
	c.in = c.in[:len(c.in)+n]
	rest, count := c.in, uint64(0)
	for len(rest) > 0 && !c.closing {
		args, size, err := resp.Parse(rest, c.args)
		if err != nil {
			c.drop("ERR " + err.Error())
		}
		if c.args = args; size == 0 || !c.charge() {
			break
		}
		if rest = rest[size:]; len(args) > 0 {
			c.dispatch(args)
			c.pipeline.joined = 0
			count++
		}
		c.flushIfLong()
	}
	c.settle()
	c.pipeline.deletes = c.pipeline.deletes && c.multi.open
	if count > 0 {
		c.commands.Add(count)
		c.socket.Used()
	}
	c.flush()
	c.keep(rest)
	c.flush() // keep may add an error
	c.charge()
	return !c.closing
}

// keep moves an unfinished command to the start of the input buffer, and fits the buffer to the client's needs.
func (c *conn) keep(rest []byte) {
	size := cap(c.in)
	switch {
	case c.closing:
		return
	case !c.authorized && len(rest) == size:
		c.drop(errNoAuth)
	case len(rest) == size, c.authorized && len(c.in) == size && size < keptBuffer:
		size *= 2 // resp.Parse bounds a command
	case len(rest) < keptBuffer:
		size = min(size, keptBuffer)
	}
	c.growing = max(0, size-cap(c.in))
	fits := c.charge()
	c.growing = 0
	if !fits {
		return
	}
	if size != cap(c.in) || cap(c.args) > keptArgs {
		c.in, c.args = make([]byte, 0, size), nil
	}
	c.in = append(c.in[:0], rest...)
}

// charge counts the buffers of the connection against its pool. It returns false if the pool has evicted the
// connection, which then runs no more commands.
func (c *conn) charge() bool {
	input := cap(c.in) + c.growing + argBytes*cap(c.args) + c.multi.size()
	if c.hold.Set(input+c.pipeline.size()+cap(c.out.Buf)) != nil {
		c.closing = true
		return false
	}
	return true
}

// tellOfEviction sends the last error, if the pool has evicted the connection.
func (c *conn) tellOfEviction() {
	if c.socket.Err() != nil {
		c.fail(errEvicted)
		c.flush()
	}
}

// flush sends the replies. No reply before them may be missing: see settle.
func (c *conn) flush() {
	if len(c.out.Buf) == 0 {
		return
	}
	c.charge()
	if _, err := c.stream.Write(c.out.Buf); err != nil {
		c.closing = true
	}
	if !c.authorized && c.socket.Backlog() > keptBuffer {
		c.closing = true
	}
	c.out.Buf = reuse(c.out.Buf, keptBuffer)
}

// flushIfLong keeps the output of a long pipeline bounded.
func (c *conn) flushIfLong() {
	if len(c.out.Buf) > keptBuffer/2 {
		c.settle()
		c.flush()
	}
}

// fail answers the present command with an error.
func (c *conn) fail(text string) {
	c.server.countError(text)
	c.out.Error(text)
}

// drop answers with an error and ends the connection.
func (c *conn) drop(text string) {
	c.fail(text)
	c.closing = true
}

func (c *conn) warn(message string, args ...any) {
	c.server.warn(message, slices.Concat(args, []any{"peer", c.socket.RemoteAddr().String()})...)
}

// reuse empties a buffer. It lets go of a buffer that has room for more than most elements.
func reuse[T any](buffer []T, most int) []T {
	if cap(buffer) > most {
		return nil
	}
	return buffer[:0]
}

// view returns the bytes as a string without a copy. The string is good until the bytes change.
func view(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
