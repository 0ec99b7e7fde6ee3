package middleware_test

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/middleware"
)

// A running handler keeps its permit when the limit's TTL gets shorter or longer.
func TestAPermitOutlivesAChangeOfItsLimit(t *testing.T) {
	for _, ttl := range []time.Duration{2 * time.Second, time.Minute} {
		inBubble(t, []jatah.Limit{{Name: "flight", Algorithm: jatah.Concurrency, Max: 1, TTL: 30 * time.Second}},
			func(t *testing.T, node *jatah.Node) {
				all := []middleware.KeyPart{middleware.Constant("all")}
				e := mustNew(
					t,
					node,
					middleware.Config{Rules: []middleware.Rule{{Limits: []middleware.RuleLimit{{Limit: "flight", Key: all}}}}},
				)
				h := e.Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
					time.Sleep(10 * time.Minute)
				}))
				go serve(h, request("GET", "/", someone))
				time.Sleep(time.Second)
				_, err := testnode.Define(node, jatah.Limit{Name: "flight", Algorithm: jatah.Concurrency, Max: 1, TTL: ttl})
				if err != nil {
					t.Fatal(err)
				}
				for range 118 {
					time.Sleep(5 * time.Second)
					if n := held(t, node, "flight", "all"); n != 1 {
						t.Fatalf("ttl %v: %d permits are held while the handler works, want 1", ttl, n)
					}
				}
				time.Sleep(20 * time.Second)
				synctest.Wait()
				if n := held(t, node, "flight", "all"); n != 0 {
					t.Errorf("ttl %v: %d permits are held at the end", ttl, n)
				}
			})
	}
}

// Handlers end normally if their limit is removed or starts to count tokens. The renewal does not spin.
func TestAPermitWhoseLimitIsGone(t *testing.T) {
	inBubble(t, []jatah.Limit{{Name: "flight", Algorithm: jatah.Concurrency, Max: 1, TTL: 3 * time.Second}},
		func(t *testing.T, node *jatah.Node) {
			all := []middleware.KeyPart{middleware.Constant("all")}
			e := mustNew(
				t,
				node,
				middleware.Config{Rules: []middleware.Rule{{Limits: []middleware.RuleLimit{{Limit: "flight", Key: all}}}}},
			)
			h := e.Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(time.Minute) }))
			status := make(chan int, 1)
			go func() { status <- serve(h, request("GET", "/", someone)) }()
			time.Sleep(time.Second)
			testnode.Remove(node, "flight")
			time.Sleep(10 * time.Second)
			if got := serve(h, request("GET", "/", someone)); got != http.StatusServiceUnavailable {
				t.Errorf("without the limit: status %d, want 503", got)
			}
			if _, err := testnode.Define(node, jatah.Limit{Name: "flight", Rate: jatah.PerSecond(1)}); err != nil {
				t.Fatal(err)
			}
			if got := serve(h, request("GET", "/", someone)); got != http.StatusServiceUnavailable {
				t.Errorf("while it counts tokens: status %d, want 503", got)
			}
			if got := <-status; got != http.StatusOK {
				t.Errorf("the first request: status %d", got)
			}
		})
}
