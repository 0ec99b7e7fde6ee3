package middleware_test

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
	"github.com/jatah-io/jatah/middleware"
)

// serve runs a request through a handler and returns the status; a panic of the handler is -1.
func serve(h http.Handler, r *http.Request) (status int) {
	defer func() {
		if recover() != nil {
			status = -1
		}
	}()
	return record(h, r).Code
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
			w := record(h, request("GET", "/", someone))
			expect.Equal(t, "permits held under "+name, held(t, node, "flight", "all"), most)
			testhttp.Want(t, name, w, 429)
			testhttp.WantHeaders(t, name, w, "RateLimit-Policy", fmt.Sprintf(`"flight";q=%d;qu="concurrent-requests"`, most))
			time.Sleep(2 * time.Second)
		}
	})
}
