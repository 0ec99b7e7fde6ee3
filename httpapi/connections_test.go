package httpapi

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testca"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
)

// closedAfter is how long it takes until the other side closes, whatever it says before.
func closedAfter(t *testing.T, c net.Conn, most time.Duration) time.Duration {
	t.Helper()
	begin := time.Now()
	c.SetReadDeadline(begin.Add(most))
	if _, err := io.Copy(io.Discard, c); err != nil {
		t.Errorf("after %v: %v", time.Since(begin), err)
	}
	return time.Since(begin)
}

func TestSlowClientsAreCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{}, perMinute("api", 10, 10))
		defer a.node.Close()
		srv := NewServer(a.h, slog.New(slog.DiscardHandler))
		p := testhttp.Listen()
		go srv.Serve(p)
		defer srv.Close()
		slow := func(text, more string, every time.Duration) time.Duration {
			c := p.DialFrom("192.0.2.1:9")
			defer c.Close()
			done := make(chan struct{})
			go func() { // drips for as long as it is listened to
				defer close(done)
				_, err := io.WriteString(c, text)
				for ; err == nil; _, err = io.WriteString(c, more) {
					time.Sleep(every)
				}
			}()
			took := closedAfter(t, c, time.Hour)
			c.Close()
			<-done
			return took
		}
		for _, s := range []struct {
			what, text, more string
			most             time.Duration
		}{
			{"nothing", "", "", 5 * time.Second},
			{"endless headers", "POST /v1/take HTTP/1.1\r\nHost: x\r\n", "X-A: b\r\n", 5 * time.Second},
			{"a slow first line", "POST /v1/t", "a", 5 * time.Second},
			{"a slow body", "POST /v1/take HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\n", " ", 15 * time.Second},
			{"slow chunks", "POST /v1/take HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n", "1\r\n \r\n",
				15 * time.Second},
		} {
			if took := slow(s.text, s.more, time.Second); took < s.most-time.Second || took > s.most+2*time.Second {
				t.Errorf("%s: cut off after %v, want %v", s.what, took, s.most)
			}
		}
		idle := p.DialFrom("192.0.2.1:9")
		defer idle.Close()
		go io.WriteString(idle, "GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n")
		if took := closedAfter(t, idle, time.Hour); took != 2*time.Minute {
			t.Errorf("an idle connection was kept for %v", took)
		}
	})
}

func TestAHandshakeThatDoesNotComeEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, _ := serveSecure(t, http.NotFoundHandler(), func() {})
		c := p.DialFrom("192.0.2.1:9")
		defer c.Close()
		if took := closedAfter(t, c, time.Hour); took != 5*time.Second {
			t.Errorf("closed after %v", took)
		}
	})
}

// Behind forward auth the headers are those of the client, so the bound is above what proxies let through.
func TestHeadersAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, _ := servePooled(t, Config{})
		for size, want := range map[int]string{32 << 10: "200 ", 512 << 10: "431 "} {
			request := "GET /healthz HTTP/1.1\r\nHost: x\r\nCookie: a=" + strings.Repeat("x", size) + "\r\n\r\n"
			if got := exchangeOn(p.DialFrom("192.0.2.1:9"), request); !strings.HasPrefix(got, want) {
				t.Errorf("a header of %d bytes: got %q, want the status %s", size, got, want)
			}
		}
		request := "GET /healthz HTTP/1.1\r\nHost: x\r\n" + strings.Repeat("a: b\r\n", 5000) + "\r\n"
		if got := exchangeOn(p.DialFrom("192.0.2.1:9"), request); !strings.HasPrefix(got, "200 ") {
			t.Errorf("5000 short fields: got %q, want the status 200", got)
		}
	})
}

func TestServeSpeaksTLSAndHTTP2WithATLSConfig(t *testing.T) {
	scale.SkipIfSmall(t)
	cert := certificate(t)
	srv := NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Proto) }), nil)
	srv.TLSConfig = &tls.Config{Certificates: []tls.Certificate{cert}}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- Serve(ctx, srv, ln, time.Minute) }()
	pool := x509.NewCertPool()
	pool.AddCert(cert.Leaf)
	tr := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool}, ForceAttemptHTTP2: true}
	resp, err := (&http.Client{Transport: tr}).Get("https://" + ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	body, _ := io.ReadAll(resp.Body)
	resp.Body.Close()
	expect.Equal(t, "protocol", string(body), "HTTP/2.0")
	tr.CloseIdleConnections()
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func certificate(t *testing.T) tls.Certificate {
	t.Helper()
	dir := t.TempDir()
	testca.New(t, dir, "ca.pem").Sign("node", time.Now().Add(time.Hour))
	cert, err := tls.LoadX509KeyPair(filepath.Join(dir, "node.pem"), filepath.Join(dir, "node-key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	return cert
}
