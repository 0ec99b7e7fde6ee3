package httpserver

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/connections"
	"github.com/jatah-io/jatah/internal/lib/web"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// stoppable is a server that counts the requests that it serves.
type stoppable struct {
	addr   string
	tls    *tls.Config // for callers; nil without TLS
	served atomic.Int64
	cancel func()
	done   chan error
}

func newStoppable(t *testing.T, secure bool) *stoppable {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &stoppable{addr: ln.Addr().String(), done: make(chan error, 1)}
	quiet := slog.New(slog.DiscardHandler)
	srv := New(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { s.served.Add(1) }), quiet)
	if secure {
		donor := httptest.NewTLSServer(nil)
		donor.Close()
		srv.TLSConfig = &tls.Config{Certificates: donor.TLS.Certificates}
		s.tls = donor.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
	}
	ctx, cancel := context.WithCancel(t.Context())
	s.cancel = cancel
	pool := connections.New(connections.Config{Logger: quiet})
	go func() { s.done <- Serve(ctx, srv, pool.Listen(ln, connections.HTTP), time.Minute) }()
	return s
}

func (s *stoppable) wantCleanEnd(t *testing.T) {
	t.Helper()
	if err := <-s.done; err != nil {
		t.Error(err)
	}
}

// rawCaller sends requests on one connection, without first looking whether that is closed.
type rawCaller struct {
	net.Conn
	in *bufio.Reader
}

func (s *stoppable) dial(t *testing.T) (c rawCaller) {
	t.Helper()
	var err error
	if s.tls != nil {
		c.Conn, err = tls.Dial("tcp", s.addr, s.tls)
	} else {
		c.Conn, err = net.Dial("tcp", s.addr)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.in = bufio.NewReader(c.Conn)
	return c
}

func (c rawCaller) call(t *testing.T, method string) (*http.Response, string) {
	t.Helper()
	fmt.Fprintf(c, "%s / HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n{}", method)
	resp, err := http.ReadResponse(c.in, nil)
	if err != nil {
		t.Fatalf("the connection was closed without a warning: %v", err)
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return resp, string(body)
}

func TestABusyCallerIsWarnedBeforeItsConnectionCloses(t *testing.T) {
	scale.SkipIfSmall(t)
	s := newStoppable(t, false)
	c := s.dial(t)
	resp, _ := c.call(t, "POST")
	expect.Equal(t, "mark before the stop", resp.Header.Get(web.StoppingHeader), "")
	s.cancel()
	for !resp.Close {
		resp, _ = c.call(t, "POST")
	}
	expect.Equal(t, "status", resp.StatusCode, 200)
	expect.Equal(t, "mark", resp.Header.Get(web.StoppingHeader), "true")
	s.wantCleanEnd(t)
}

func TestARequestThatCrossesTheCloseIsToldThatItWasNotServed(t *testing.T) {
	scale.SkipIfShort(t)
	for _, secure := range []bool{false, true} {
		t.Run(fmt.Sprint("tls=", secure), func(t *testing.T) {
			t.Parallel()
			s := newStoppable(t, secure)
			unused, idle, reader := s.dial(t), s.dial(t), s.dial(t)
			idle.call(t, "POST")
			reader.call(t, "GET")
			s.cancel()
			for _, c := range []rawCaller{idle, unused} {
				c.in.Peek(1) // the server has given up on the connection
				resp, body := c.call(t, "POST")
				expect.Equal(t, "status", resp.StatusCode, 408)
				expect.Equal(t, "mark", resp.Header.Get(web.StoppingHeader), "true")
				var p struct{ Type, Detail string }
				err := json.Unmarshal([]byte(body), &p)
				if err != nil || p.Type != "urn:jatah:problem:not-ready" || !strings.Contains(p.Detail, "another node") {
					t.Errorf("got %s (%v), want the problem not-ready with advice", body, err)
				}
			}
			if again, err := net.Dial("tcp", s.addr); err == nil {
				again.Close()
				t.Error("the port is open after idle connections were closed, so their callers come back")
			}
			rest, _ := io.ReadAll(reader.in)
			expect.Equal(t, "sent to a connection of GETs", string(rest), "")
			s.wantCleanEnd(t)
			expect.Equal(t, "requests served", s.served.Load(), 2)
		})
	}
}

func TestAnIdleHTTP2ConnectionIsLeftToItsProtocol(t *testing.T) {
	scale.SkipIfSmall(t)
	s := newStoppable(t, true)
	transport := &http.Transport{TLSClientConfig: s.tls, ForceAttemptHTTP2: true}
	defer transport.CloseIdleConnections()
	resp, err := (&http.Client{Transport: transport}).Post("https://"+s.addr, "", nil)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	expect.Equal(t, "protocol", resp.ProtoMajor, 2)
	s.cancel()
	s.wantCleanEnd(t)
}

// lateListener accepts nothing until the stop is about to close it.
type lateListener struct {
	net.Listener
	closing context.Context
	begin   func()
}

func (l lateListener) Accept() (net.Conn, error) {
	<-l.closing.Done()
	return l.Listener.Accept()
}

func (l lateListener) Unwrap() net.Listener {
	l.begin()
	return l.Listener
}

func (l lateListener) Close() error {
	defer l.begin()
	return l.Listener.Close()
}

func TestConnectionsInTheBacklogAreAnswered(t *testing.T) {
	scale.SkipIfSmall(t)
	if runtime.GOOS != "linux" {
		t.Skip("only Linux shows the backlog")
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &stoppable{addr: ln.Addr().String(), done: make(chan error, 1)}
	callers := []rawCaller{s.dial(t), s.dial(t), s.dial(t)}
	closing, begin := context.WithCancel(t.Context())
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	go func() {
		s.done <- Serve(ended, New(http.NotFoundHandler(), nil), lateListener{ln, closing, begin}, time.Minute)
	}()
	for _, c := range callers {
		resp, _ := c.call(t, "POST")
		expect.Equal(t, "mark", resp.Header.Get(web.StoppingHeader), "true")
	}
	s.wantCleanEnd(t)
}
