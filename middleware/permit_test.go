package middleware_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/middleware"
)

// serve runs a request through a handler and returns the status; a panic of the handler is -1.
func serve(h http.Handler, r *http.Request) (status int) {
	defer func() {
		if recover() != nil {
			status = -1
		}
	}()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Code
}

func TestARuleHoldsPermitsUnderThePlanOfTheClient(t *testing.T) {
	limits := []jatah.Limit{{Name: "flight", Algorithm: jatah.Concurrency, Max: 2,
		Plans: map[string]jatah.Plan{"pro": {Max: 10}}}}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		plan := ""
		e := mustNew(t, node, middleware.Config{Rules: []middleware.Rule{{Limits: []middleware.RuleLimit{{Limit: "flight",
			Key:  []middleware.KeyPart{middleware.Constant("all")},
			Plan: middleware.SourceFunc(func(*middleware.Request) string { return plan })}}}}})
		h := e.Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(time.Second) }))
		for name, most := range map[string]int64{"pro": 10, "unknown": 2} {
			plan = name
			for range 12 {
				go serve(h, request("GET", "/", someone))
			}
			synctest.Wait()
			w := httptest.NewRecorder()
			h.ServeHTTP(w, request("GET", "/", someone))
			n, policy := held(t, node, "flight", "all"), w.Header().Get("RateLimit-Policy")
			want := fmt.Sprintf(`"flight";q=%d;qu="concurrent-requests"`, most)
			if n != most || w.Code != http.StatusTooManyRequests || policy != want {
				t.Errorf("plan %s: %d permits are held, and the next request gets %d with %s", name, n, w.Code, policy)
			}
			time.Sleep(2 * time.Second)
		}
	})
}

func TestAPermitLivesAsLongAsTheHandler(t *testing.T) {
	limits := []jatah.Limit{
		{Name: "flight", Algorithm: jatah.Concurrency, Max: 1, TTL: 3 * time.Second},
		{Name: "none", Rate: jatah.PerSecond(0)},
	}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		all := []middleware.KeyPart{middleware.Constant("all")}
		e := mustNew(t, node, middleware.Config{Rules: []middleware.Rule{
			{When: []middleware.Condition{middleware.Path("/closed")},
				Limits: []middleware.RuleLimit{{Limit: "flight", Key: all}, {Limit: "none", Key: all}}},
			{Limits: []middleware.RuleLimit{{Limit: "flight", Key: all}}},
		}})
		var work func()
		h := e.Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { work() }))

		work = func() { panic("broken") }
		if got := serve(h, request("GET", "/", someone)); got != -1 {
			t.Errorf("a handler that panics: status %d, want the panic", got)
		}
		if n := held(t, node, "flight", "all"); n != 0 {
			t.Fatalf("after a panic %d permits are held", n)
		}

		// The handler goes on after its client has gone, and for longer than a permit lives unless it is renewed.
		work = func() { time.Sleep(20 * time.Second) }
		gone, first := request("GET", "/", someone), make(chan int)
		go func() { first <- serve(h, gone) }()
		for range 19 {
			time.Sleep(time.Second)
			if n := held(t, node, "flight", "all"); n != 1 {
				t.Fatalf("%d permits are held while the handler works, want 1", n)
			}
			if got := serve(h, request("GET", "/", someone)); got != http.StatusTooManyRequests {
				t.Fatalf("a second request: status %d, want 429", got)
			}
		}
		if got := <-first; got != http.StatusOK {
			t.Errorf("the first request: status %d", got)
		}
		synctest.Wait()
		if n := held(t, node, "flight", "all"); n != 0 {
			t.Fatalf("after the handler has ended %d permits are held", n)
		}

		work = func() {}
		for range 5 { // denied by the other limit of the rule
			if got := serve(h, request("GET", "/closed", someone)); got != http.StatusTooManyRequests {
				t.Errorf("status %d, want 429", got)
			}
		}
		if got := serve(h, request("GET", "/", someone)); got != http.StatusOK {
			t.Errorf("at the end: status %d, want 200", got)
		}
		if n := held(t, node, "flight", "all"); n != 0 {
			t.Errorf("at the end %d permits are held", n)
		}
	})
}
