// Package testhttp checks recorded HTTP responses, and lets HTTP servers listen in a synctest bubble.
package testhttp

import (
	"context"
	"net"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// Want checks the status of a response, and that its body contains each piece. what identifies the request.
func Want(tb testing.TB, what any, w *httptest.ResponseRecorder, status int, pieces ...string) {
	tb.Helper()
	if w.Code != status {
		tb.Errorf("%+v: status = %d, want %d; body: %.1000s", what, w.Code, status, w.Body)
	}
	for _, piece := range pieces {
		if !strings.Contains(w.Body.String(), piece) {
			tb.Errorf("%+v: body = %.1000s, want it to contain %s", what, w.Body, piece)
		}
	}
}

// WantHeaders checks headers, given as names and values in turn. An absent header has the value "".
func WantHeaders(tb testing.TB, what any, w *httptest.ResponseRecorder, pairs ...string) {
	tb.Helper()
	for i := 0; i < len(pairs); i += 2 {
		name, want := pairs[i], pairs[i+1]
		if got := strings.Join(w.Header().Values(name), ", "); got != want {
			tb.Errorf("%+v: header %s = %q, want %q", what, name, got, want)
		}
	}
}

// ErrRefused is the error of a dial to a closed [Listener].
var ErrRefused error = &net.OpError{Op: "dial", Net: "memory", Err: syscall.ECONNREFUSED}

// Listener is an in-memory net.Listener. Its connections are unbuffered pipes.
type Listener struct {
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

// Listen returns an open Listener.
func Listen() *Listener { return &Listener{conns: make(chan net.Conn), done: make(chan struct{})} }

// Accept waits for the next dial.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close refuses further connections.
func (l *Listener) Close() error {
	l.once.Do(func() { close(l.done) })
	return nil
}

// Addr returns a placeholder.
func (l *Listener) Addr() net.Addr { return &net.UnixAddr{Name: "memory"} }

// DialContext connects to the listener, whatever the address. It fits http.Transport.
func (l *Listener) DialContext(ctx context.Context, _, _ string) (net.Conn, error) {
	client, server := net.Pipe()
	select {
	case l.conns <- server:
		return client, nil
	case <-l.done:
		return nil, ErrRefused
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// DialFrom connects to an open listener, which sees peer (ip:port) as the remote address.
func (l *Listener) DialFrom(peer string) net.Conn {
	client, server := net.Pipe()
	l.conns <- peerConn{server, net.TCPAddrFromAddrPort(netip.MustParseAddrPort(peer))}
	return client
}

type peerConn struct {
	net.Conn
	peer net.Addr
}

func (c peerConn) RemoteAddr() net.Addr { return c.peer }
