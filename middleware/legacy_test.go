package middleware_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/middleware"
)

// A client finds the window of RateLimit-Limit by looking up that number in the policy.
func TestTheLegacyPolicyDescribesTheLimit(t *testing.T) {
	limits := []jatah.Limit{
		{Name: "wide", Rate: jatah.PerMinute(100)},
		{Name: "twin", Rate: jatah.PerMinute(100)},
		{Name: "hourly", Rate: jatah.PerHour(100)},
		{Name: "large", Rate: jatah.PerHour(1000)},
		{Name: "tight", Rate: jatah.PerHour(2)},
		{Name: "both", Rates: []jatah.Rate{jatah.PerMinute(100), jatah.PerHour(100)}},
		{Name: "permits", Algorithm: jatah.Concurrency, Max: 2},
	}
	for _, row := range []struct {
		stack              string // the middlewares from the outermost; + joins the limits of one rule
		own, limit, policy string // own is the policy that the application sets first
	}{
		{stack: "tight wide", limit: "2", policy: "2;w=3600"},
		{stack: "wide tight", limit: "2", policy: "2;w=3600"},
		{stack: "large wide tight", limit: "2", policy: "2;w=3600"},
		{stack: "wide large+tight", limit: "2", policy: "1000;w=3600, 2;w=3600"},
		{stack: "wide hourly", limit: "100", policy: "100;w=3600"},
		{stack: "wide+hourly", limit: "100", policy: "100;w=3600"},
		{stack: "wide+twin", limit: "100", policy: "100;w=60"},
		{stack: "both", limit: "100", policy: "100;w=3600"},
		{stack: "wide+large", limit: "100", policy: "100;w=60, 1000;w=3600"},
		{stack: "wide permits", limit: "2"},
		{stack: "permits wide", limit: "2"},
		{stack: "permits wide tight", limit: "2", policy: "2;w=3600"},
		{stack: "wide tight", own: "3;w=1", limit: "2", policy: "3;w=1"},
		{stack: "wide tight", own: "100;w=60, 2;w=3600", limit: "2", policy: "100;w=60, 2;w=3600"},
	} {
		inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
			var h http.Handler = hello
			for _, rule := range slices.Backward(strings.Fields(row.stack)) {
				older := middleware.Response{Legacy: true, OmitRateLimit: true}
				h = limiting(t, node, older, strings.Split(rule, "+")...)(h)
			}
			application := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if row.own != "" {
					w.Header().Set("RateLimit-Policy", row.own)
				}
				h.ServeHTTP(w, r)
			})
			for range 3 { // tight denies the last
				head := record(application, request("GET", "/", someone)).Header()
				expect.Equal(t, row.stack, head.Get("RateLimit-Limit"), row.limit)
				expect.Equal(t, row.stack, strings.Join(head.Values("RateLimit-Policy"), " + "), row.policy)
			}
		})
	}
}
