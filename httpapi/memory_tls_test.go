package httpapi

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/internal/lib/connections"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
)

// serveSecure serves handler with TLS. Each handshake calls onHello.
func serveSecure(t *testing.T, handler http.Handler, onHello func()) (*testhttp.Listener, *connections.Pool) {
	cert := certificate(t)
	discard := slog.New(slog.DiscardHandler)
	p, pool := testhttp.Listen(), connections.New(connections.Config{Logger: discard})
	srv := NewServer(handler, discard)
	srv.TLSConfig = &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
		onHello()
		return &cert, nil
	}}
	go srv.ServeTLS(pool.Listen(p, connections.HTTP), "", "")
	t.Cleanup(func() {
		srv.Close()
		time.Sleep(time.Minute)
	})
	return p, pool
}

// buffered is a pipe whose writes do not wait. The HTTP/2 client writes with a lock held, which would stop the clock.
type buffered struct {
	net.Conn
	last chan struct{} // closed when the last write is done
}

func (c *buffered) Write(b []byte) (int, error) {
	text, before, done := string(b), c.last, make(chan struct{})
	c.last = done
	go func() {
		defer close(done)
		if before != nil {
			<-before
		}
		io.WriteString(c.Conn, text)
	}()
	return len(b), nil
}

func secureClient(p *testhttp.Listener, peer string, http2 bool) *http.Client {
	dial := func(context.Context, string, string) (net.Conn, error) { return &buffered{Conn: p.DialFrom(peer)}, nil }
	return &http.Client{Transport: &http.Transport{
		DialContext:     dial,
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, ForceAttemptHTTP2: http2,
	}}
}

func TestAFloodOfHandshakesGetsHalfOfTheProcessors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const signing = 10 * time.Millisecond
		var hellos atomic.Int64
		// The requests of the flood never end. They must not keep their turns.
		handler := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/flood" {
				<-r.Context().Done()
			}
		})
		p, _ := serveSecure(t, handler, func() {
			hellos.Add(1)
			time.Sleep(signing)
		})
		turns := max(1, runtime.GOMAXPROCS(0)/2)
		for i := range 20 * turns {
			go secureClient(p, "192.0.2.1:9", i%2 == 0).Get("https://x/flood")
		}
		synctest.Wait()
		if n := int(hellos.Load()); n != turns {
			t.Errorf("%d handshakes compute at once, want %d", n, turns)
		}
		began := time.Now()
		_, err := secureClient(p, "192.0.2.2:9", false).Get("https://x/probe")
		if took := time.Since(began); err != nil || took > 10*signing {
			t.Errorf("the probe took %v: %v", took, err)
		}
		time.Sleep(time.Second)
		if n := int(hellos.Load()); n != 20*turns+1 {
			t.Errorf("%d handshakes were made, want %d", n, 20*turns+1)
		}
	})
}

func TestUnreadBodiesOfHTTP2LeaveNothingCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, pool := serveSecure(t, http.NotFoundHandler(), func() {})
		client := secureClient(p, "192.0.2.1:9", true)
		post := func(size int) (counted int64) {
			answer, err := client.Post("https://x/", "", strings.NewReader(strings.Repeat("x", size)))
			if err != nil || answer.ProtoMajor != 2 {
				t.Fatalf("got %v, %v, want a response in HTTP/2", answer, err)
			}
			io.Copy(io.Discard, answer.Body)
			answer.Body.Close()
			synctest.Wait()
			return pool.Stats().Bytes
		}
		before := post(0)
		for _, size := range []int{4000, 4000, 4000, 60_000, 300_000} {
			if counted := post(size); counted > before {
				t.Errorf("after a body of %d bytes, the connection counts %d more", size, counted-before)
			}
		}
	})
}
