package httpapi

import (
	"bufio"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/lib/web"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

const (
	upgrade = "GET /v1/stream HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: Upgrade\r\nUpgrade: jatah-batch\r\n"
	oneTake = `{"takes":[{"limit":"api","key":"k"}]}`
)

// servePort runs Serve in memory until the test ends, or stop is called.
func servePort(t *testing.T, h http.Handler, maxConns int) (ln *testhttp.Listener, stop func()) {
	ln, log := testhttp.Listen(), slog.New(slog.DiscardHandler)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := Serve(ctx, NewServer(h, log), NewListener(ln, maxConns, log), 3*time.Second); err != nil {
			t.Error(err)
		}
	}()
	t.Cleanup(func() { <-ended })
	return ln, cancel
}

// frames is the caller's end of a stream.
type frames struct {
	net.Conn
	in    *bufio.Reader
	hello string
}

func openStream(t *testing.T, ln *testhttp.Listener, headers string) *frames {
	t.Helper()
	conn := ln.DialFrom("192.0.2.1:9")
	t.Cleanup(func() { conn.Close() })
	f := &frames{Conn: conn, in: bufio.NewReader(conn)}
	io.WriteString(conn, upgrade+headers+"\r\n")
	resp, err := http.ReadResponse(f.in, nil)
	if err != nil || resp.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("got %v, %v, want an upgrade", resp, err)
	}
	resp.Body.Close()
	f.hello = f.read()
	return f
}

func frameOf(content string) []byte { return web.EndFrame(append(web.BeginFrame(nil), content...)) }

// read returns the content of the next frame, or "closed".
func (f *frames) read() string {
	head := make([]byte, web.FrameHead)
	if _, err := io.ReadFull(f.in, head); err != nil {
		return "closed"
	}
	content, _ := io.ReadAll(io.LimitReader(f.in, web.FrameSize(head)))
	return string(content)
}

// send writes in the background, because the connection has no buffer, and returns the next frame.
func (f *frames) send(raw []byte) string {
	go f.Write(raw)
	return f.read()
}

// Whatever a frame holds, it gets the body that a POST would get, or it is handed back and has not counted.
func FuzzFramesAreDecidedAsPosts(f *testing.F) {
	f.Add([]byte(oneTake), 0)
	f.Add([]byte(oneTake+"  "), 1)
	f.Add([]byte(`{"takes":[{"limit":"api","key":"k","cost":11},{"limit":"no","key":"k"},1],"headers":true}`), 0)
	for _, body := range readings()[:12] {
		f.Add([]byte(body), 0)
	}
	f.Fuzz(func(t *testing.T, body []byte, missing int) {
		synctest.Test(t, func(t *testing.T) {
			streamed, posted := newAPI(t, Config{}, perMinute("api", 10, 10)), newAPI(t, Config{}, perMinute("api", 10, 10))
			ln, _ := servePort(t, streamed.h, 0)
			frame, want := frameOf(string(body)), ""
			if 0 < missing && missing < len(frame) {
				frame = frame[:len(frame)-missing]
			} else if w := posted.call("POST", "/v1/batch", string(body)); w.Code == http.StatusOK {
				want = w.Body.String()
			}
			expect.Equal(t, "answer", openStream(t, ln, "").send(frame), want)
			expect.Equal(t, "remaining", streamed.remaining("api", "k"), posted.remaining("api", "k"))
		})
	})
}

func TestWhatEndsAStream(t *testing.T) {
	const secret = "0123456789abcdefghijklmnopqrstuvwxyz"
	access := func(secret string, limits ...string) Access {
		tokens, err := NewTokens(Token{Name: "app", Secret: secret, Roles: RoleTake, Limits: limits})
		expect.Equal(t, "error", err, nil)
		return Access{Tokens: tokens}
	}
	type scene struct {
		*api
		stream *frames
		ln     *testhttp.Listener
		stop   func()
	}
	for name, end := range map[string]func(s scene) string{
		"its age":   func(s scene) string { return s.stream.read() },
		"a stop":    func(s scene) string { s.stop(); return s.stream.send(frameOf(oneTake)) },
		"its size":  func(s scene) string { return s.stream.send(frameOf(oneTake + strings.Repeat(" ", maxBody))) },
		"bad JSON":  func(s scene) string { return s.stream.send(frameOf(oneTake + "}")) },
		"its token": func(s scene) string { s.h.SetAccess(access(secret + "2")); return s.stream.send(frameOf(oneTake)) },
		"the bound on connections": func(s scene) string {
			for range 2 {
				conn := s.ln.DialFrom("192.0.2.2:9")
				defer conn.Close()
			}
			began := time.Now()
			defer func() { expect.Equal(t, "wait", time.Since(began), 0) }()
			return s.stream.read()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := newAPI(t, Config{Access: access(secret)}, jatah.Limit{Name: "api", Rate: jatah.PerDay(10)})
				ln, stop := servePort(t, a.h, 3)
				s := scene{a, openStream(t, ln, "Jatah-Token: "+secret+"\r\n"), ln, stop}
				newer := openStream(t, ln, "Jatah-Token: "+secret+"\r\n")
				go io.Copy(io.Discard, newer)
				expect.Equal(t, "answer", end(s), "")
				expect.Equal(t, "afterwards", s.stream.read(), "closed")
				a.h.SetAccess(Access{})
				expect.Equal(t, "remaining", a.remaining("api", "k"), 10)
			})
		})
	}

	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{Access: access(secret, "api")}, perMinute("api", 10, 10))
		ln, _ := servePort(t, a.h, 0)
		stream := openStream(t, ln, "Jatah-Token: "+secret+"\r\n")
		for _, limits := range [][]string{{"other"}, nil, {"api"}, {"other"}} {
			a.h.SetAccess(access(secret, limits...))
			rejected := strings.Contains(stream.send(frameOf(oneTake)), "problem:forbidden")
			expect.Equal(t, "rejected", rejected, len(limits) > 0 && limits[0] == "other")
		}
	})
}

func TestWhoGetsNoStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{}, perMinute("api", 10, 10))
		w := a.call("GET", "/v1/stream", "", "Upgrade", web.StreamProtocol)
		wantProblem(t, w, 400, "no-stream", "", "POST /v1/batch")
		testhttp.WantHeaders(t, "without Serve", a.call("POST", "/v1/batch", oneTake), web.StreamHeader, "")
		ln, _ := servePort(t, a.h, 0)
		for _, request := range []string{
			strings.Replace(upgrade, web.StreamProtocol, "websocket", 1) + "\r\n",
			strings.Replace(upgrade, "HTTP/1.1", "HTTP/1.0", 1) + "\r\n",
			upgrade + "Content-Length: 2\r\n\r\n{}",
			strings.Replace(upgrade, "Connection: Upgrade", "Connection: keep-alive", 1) + "\r\n",
			upgrade + "X-Forwarded-For: 127.0.0.1\r\n\r\n",
			upgrade + "Forwarded: for=127.0.0.1\r\n\r\n",
			upgrade + "Via: 1.1 Caddy\r\n\r\n",
			upgrade + "Connection: TE\r\n\r\n",
		} {
			if got := exchangeOn(ln.DialFrom("192.0.2.1:9"), request); !strings.HasPrefix(got, "400 ") {
				t.Errorf("%q: got %q", request, got)
			}
		}
	})
}

func TestWhoGetsAStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ln, _ := servePort(t, newAPI(t, Config{}, perMinute("api", 10, 10)).h, 0)
		for _, headers := range []string{
			"Connection: keep-alive, UPGRADE\r\nUpgrade: Jatah-Batch\r\n",
			"Connection: keep-alive\r\nConnection: upgrade\r\nUpgrade: h2c\r\nUpgrade: other/2 ,jatah-batch\r\n",
			"Connection: Upgrade, TE\r\nUpgrade: jatah-batch\r\nTE: deflate;q=0\r\n",
			"Connection: upgrade\r\nUpgrade: jatah-batch\r\nX-Forwarded-Proto: http\r\nL5d-Client-Id: app\r\n", // a mesh
		} {
			conn := ln.DialFrom("192.0.2.1:9")
			io.WriteString(conn, "GET /v1/stream HTTP/1.1\r\nHost: 127.0.0.1\r\n"+headers+"\r\n")
			status, _ := bufio.NewReader(conn).ReadString('\n')
			expect.Equal(t, headers, status, "HTTP/1.1 101 Switching Protocols\r\n")
			conn.Close()
		}
	})
}

// What follows a refused upgrade is no frame, and what follows an accepted one is no request.
func TestFramesAndRequestsAreNotConfused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{}, jatah.Limit{Name: "api", Rate: jatah.PerDay(10)})
		ln, _ := servePort(t, a.h, 0)
		post := "POST /v1/take?limit=api&key=k HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"
		expect.Equal(t, "answer to a request", openStream(t, ln, "").send([]byte(post)), "")

		conn := ln.DialFrom("192.0.2.1:9")
		defer conn.Close()
		go io.WriteString(conn, upgrade+"Idempotency-Key: 1\r\n\r\n"+string(frameOf("\r\n\r\n"+post)))
		answers, _ := io.ReadAll(conn)
		expect.Equal(t, "rejections in "+string(answers), strings.Count(string(answers), "HTTP/1.1 400"), 2)
		expect.Equal(t, "remaining", a.remaining("api", "k"), 10)
	})
}

func TestAStreamOutlivesTheTimeoutOfItsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testnode.StartCluster(t, 3, testnode.Config{Limits: []jatah.Limit{{Name: "api", Rate: jatah.PerDay(5)}}})
		h := apiOf(t, c.Node(1), Config{}).h
		ln, _ := servePort(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			ctx, cancel := context.WithTimeout(r.Context(), time.Second)
			defer cancel()
			h.ServeHTTP(w, r.WithContext(ctx))
		}), 0)
		stream := openStream(t, ln, "")
		time.Sleep(2 * time.Second)
		for _, key := range "abcdefghij" { // some have other owners
			answer := stream.send(frameOf(strings.Replace(oneTake, `"k"`, `"`+string(key)+`"`, 1)))
			expect.Equal(t, "allowed: "+answer, strings.Contains(answer, `"allowed":true`), true)
		}
	})
}

func TestAStreamSaysWhatItsNodeOwnsUntilThatIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limits := []jatah.Limit{perMinute("api", 100, 100), {Name: "login", Rate: jatah.PerDay(5)}}
		c := testnode.StartCluster(t, 3, testnode.Config{Limits: limits})
		ln, _ := servePort(t, apiOf(t, c.Node(1), Config{}).h, 0)
		stream := openStream(t, ln, "")
		if _, owns, _ := strings.Cut(stream.hello, "owns"); !strings.Contains(owns, "0") || !strings.Contains(owns, "1") {
			t.Errorf("the first frame is %s", stream.hello)
		}
		for limit, want := range map[string]bool{"api": false, "login": true} {
			answer := stream.send(frameOf(strings.Replace(oneTake, "api", limit, 1)))
			expect.Equal(t, "asks the owner: "+answer, strings.Contains(answer, `"asks_owner":true`), want)
		}
		c.Net.Partition([]string{testnode.Addr(1)}, []string{testnode.Addr(2), testnode.Addr(3)})
		time.Sleep(5 * time.Second)
		expect.Equal(t, "answer without a lease", stream.send(frameOf(oneTake)), "")
	})
}
