package envoy

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/jatah-io/jatah/internal/lib/connections"
)

const (
	// connBytes is what gRPC adds to connections.Base: two more goroutines, its buffers, and the tables of HPACK.
	connBytes = 48 << 10
	// slackBytes is how much a connection may count beyond its need, so that consecutive calls do not each take the
	// pool's lock.
	slackBytes = 48 << 10
	// A TLS handshake keeps each byte of its input several times, up to maxHandshakeBytes.
	handshakeCopies, maxHandshakeBytes = 4, 2 << 20
)

// listener turns each connection into a *conn.
type listener struct {
	net.Listener
	server *Server
}

func (l listener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	pooled := nc.(*connections.Conn) // see Server.Serve
	tcp, isTCP := nc.RemoteAddr().(*net.TCPAddr)
	c := &conn{Conn: pooled, pooled: pooled, port: &l.server.port, hold: pooled.Hold(), calls: newCalls()}
	c.trusted = !isTCP || tcp.IP.IsLoopback()
	c.open()
	return c, nil
}

// conn is a client's connection. It counts the memory of its calls against the pool, and ends if a call is too slow.
type conn struct {
	net.Conn // pooled, or TLS on top of it
	pooled   *connections.Conn
	port     *port
	trusted  bool // the client is on this machine, or has shown a valid certificate

	mu        sync.Mutex
	calls     calls
	hold      connections.Hold
	held      int
	slowTimer *time.Timer
	closed    bool
}

func (c *conn) open() {
	c.mu.Lock()
	c.slowTimer = time.AfterFunc(slowCallTimeout, c.closeIfSlow)
	c.mu.Unlock()

	c.port.conns.Store(c, nil)
}

// AuthType makes c a credentials.AuthInfo. That is how a call finds its connection.
func (*conn) AuthType() string { return "jatah" }

func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.mu.Lock()
	c.calls.received(b[:n])
	grew := c.updateMemory()
	c.mu.Unlock()
	if grew {
		c.pooled.AwaitCapacity()
	}
	return n, err
}

func (c *conn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls.sent(b[:n])
	c.updateMemory()
	return n, err
}

// updateMemory tells the pool what the open calls hold. It is called with mu held.
func (c *conn) updateMemory() (grew bool) {
	need := c.calls.bytes
	closeEnough := need <= c.held && c.held <= need+slackBytes
	if closeEnough || c.closed {
		return false
	}
	c.held = need
	return c.hold.SetNoWait(need)
}

func (c *conn) closeIfSlow() {
	c.mu.Lock()
	slow := c.calls.anyOpenSinceLastCheck()
	if !c.closed {
		c.slowTimer.Reset(slowCallTimeout)
	}
	c.mu.Unlock()
	if slow {
		c.abort()
	}
}

func (c *conn) closeIfHandshaking() {
	c.mu.Lock()
	greeted := c.calls.handshakeDone()
	c.mu.Unlock()
	if !greeted {
		c.abort()
	}
}

// abort ends the connection at once. gRPC notices that, drops the calls, and calls Close.
func (c *conn) abort() { _ = c.pooled.Close() }

// Close sends no alert of TLS, which could wait for the client. HTTP/2 has its own end.
func (c *conn) Close() error {
	c.mu.Lock()
	c.closed = true
	c.slowTimer.Stop()
	c.hold.SetNoWait(0)
	c.mu.Unlock()

	c.port.conns.Delete(c)
	return c.pooled.Close()
}

// secure runs the handshake of TLS. It accepts a client without ALPN, because Envoy sends none by default.
func (c *conn) secure(cfg *tls.Config) error {
	c.pooled.BeginHandshake()
	defer c.pooled.EndHandshake()
	c.pooled.MeterInput(handshakeCopies, maxHandshakeBytes)
	defer c.pooled.MeterInput(0, 0)

	secured := tls.Server(c.pooled, cfg)
	if err := secured.Handshake(); err != nil { //nolint:noctx // gRPC has set a deadline
		return err
	}
	c.Conn = secured
	c.trusted = c.trusted || len(secured.ConnectionState().VerifiedChains) > 0
	return nil
}

// handshaker prepares each *conn for gRPC, with or without TLS.
type handshaker struct{ server *Server }

func (h handshaker) ServerHandshake(nc net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c := nc.(*conn) // listener makes no others
	c.pooled.AddFixed(connBytes)
	if h.server.cfg.TLS == nil {
		return c, c, nil
	}
	err := c.secure(h.server.cfg.TLS)
	if err != nil && !errors.Is(err, io.EOF) {
		// An error of TLS can quote a whole hello.
		h.server.warn("a TLS handshake at the Envoy port failed",
			"peer", c.RemoteAddr().String(), "error", fmt.Sprintf("%.200s", err))
	}
	return c, c, err
}

func (handshaker) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.ErrUnsupported
}

func (handshaker) Info() credentials.ProtocolInfo            { return credentials.ProtocolInfo{} }
func (h handshaker) Clone() credentials.TransportCredentials { return h }
func (handshaker) OverrideServerName(string) error           { return nil }
