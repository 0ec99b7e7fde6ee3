package middleware_test

import (
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/middleware"
)

func TestWhoIsDeniedFarTooOftenIsDropped(t *testing.T) {
	inBubble(t, []jatah.Limit{{Name: "api", Rate: jatah.PerMinute(2)}}, func(t *testing.T, node *jatah.Node) {
		use := middleware.RuleLimit{Limit: "api", Key: []middleware.KeyPart{middleware.ByHeader("Key")}}
		e := mustNew(
			t,
			node,
			middleware.Config{Response: middleware.Response{Drop: &middleware.Drop{After: 10, Within: time.Minute}},
				Rules: []middleware.Rule{{Limits: []middleware.RuleLimit{use}}}},
		)
		s := serveHTTP(t, e.Middleware(hello))
		// status returns 0 for a dropped connection. It uses POST, which net/http does not retry.
		status := func(key string) int {
			a, err := s.try("POST", "/", nil, "Key", key)
			if err != nil {
				if !errors.Is(err, io.EOF) {
					t.Fatalf("the connection ended with %v, want EOF", err)
				}
				return 0
			}
			return a.StatusCode
		}
		count := func(key string, n int, every time.Duration) (answers map[int]int) {
			answers = map[int]int{}
			for range n {
				answers[status(key)]++
				time.Sleep(every)
			}
			return answers
		}
		if got := count("flood", 100, 0); got[200] != 2 || got[429] != 10 || got[0] != 88 {
			t.Errorf("a flood: %v, want 2 admitted, 10 denied, 88 dropped", got)
		}
		if got := count("other", 12, 0); got[200] != 2 || got[429] != 10 {
			t.Errorf("another key: %v", got)
		}
		if got := count("flood", 30, time.Second); got[0] < 28 {
			t.Errorf("a flood that goes on: %v, want no answers but where the limit admits", got)
		}
		time.Sleep(7 * time.Second) // more than a tenth of the minute
		if got := status("flood"); got == 0 {
			t.Error("after a ban: dropped, want an answer")
		}
		// A client within the allowance is never dropped.
		if got := count("patient", 200, 6*time.Second); got[0] != 0 || got[429] < 100 {
			t.Errorf("a patient client: %v", got)
		}
		if s := e.Stats()[0]; s.Dropped < 88 || s.Denied < s.Dropped {
			t.Errorf("counters %+v", s)
		}
	})
}

// In HTTP/2, a drop ends only the stream.
func TestADropOverHTTP2(t *testing.T) {
	node := testnode.Start(t, jatah.Config{}, jatah.Limit{Name: "closed", Rate: jatah.PerSecond(0)})
	e := mustNew(t, node, middleware.Config{Rules: []middleware.Rule{{
		When: []middleware.Condition{middleware.Path("/closed")}, Limits: []middleware.RuleLimit{forAll("closed")},
		Response: &middleware.Response{Drop: &middleware.Drop{After: 1, Within: time.Hour}},
	}}})
	srv := httptest.NewUnstartedServer(e.Middleware(hello))
	srv.EnableHTTP2 = true
	srv.Config.ErrorLog = log.New(io.Discard, "", 0)
	var connections atomic.Int64
	srv.Config.ConnState = func(_ net.Conn, s http.ConnState) {
		if s == http.StateNew {
			connections.Add(1)
		}
	}
	srv.StartTLS()
	defer srv.Close()
	for i, want := range []int{429, 0, 200} {
		path := "/closed"
		if want == 200 {
			path = "/"
		}
		res, err := srv.Client().Get(srv.URL + path)
		if err != nil {
			if want != 0 {
				t.Errorf("request %d: %v", i, err)
			}
			continue
		}
		_, _ = io.Copy(io.Discard, res.Body)
		_ = res.Body.Close()
		if res.StatusCode != want || res.ProtoMajor != 2 {
			t.Errorf("request %d: %d over %s, want %d", i, res.StatusCode, res.Proto, want)
		}
	}
	if n := connections.Load(); n != 1 {
		t.Errorf("%d connections, want 1", n)
	}
}

// Only a denial by a limit is dropped.
func TestWhatCannotBeDecidedIsAnswered(t *testing.T) {
	inBubble(t, []jatah.Limit{{Name: "gone", Rate: jatah.PerMinute(2)}}, func(t *testing.T, node *jatah.Node) {
		h := limiting(t, node, middleware.Response{Drop: &middleware.Drop{After: 1, Within: time.Minute}}, "gone")(hello)
		node.RemoveLimit("gone")
		for range 5 {
			if got := serve(h, request("GET", "/", someone)); got != http.StatusServiceUnavailable {
				t.Errorf("status %d, want 503", got)
			}
		}
	})
}
