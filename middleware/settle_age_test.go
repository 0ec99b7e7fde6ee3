package middleware_test

import (
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/middleware"
)

// Only failures count, and each success takes longer than the bucket needs to refill.
func TestASlowSuccessIsRefunded(t *testing.T) {
	inBubble(t, []jatah.Limit{{Name: "failures", Rate: jatah.PerSecond(10)}}, func(t *testing.T, node *jatah.Node) {
		failures := forAll(node, "failures")
		failures.Counts = middleware.Failures
		var served atomic.Int64
		h := ruleSetOf(t, node, ruleOf(failures)).Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			served.Add(1)
			time.Sleep(2 * time.Second)
		}))
		var requests sync.WaitGroup
		for range 600 {
			requests.Go(func() { serve(h, request("GET", "/", someone)) })
			time.Sleep(50 * time.Millisecond)
		}
		requests.Wait()
		expect.InRange(t, "served", served.Load(), 570, 600)
	})
}
