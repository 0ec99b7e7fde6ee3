package httpapi

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/testhttp"
)

func TestRateLimitFieldsOfUnusualLimits(t *testing.T) {
	fast := jatah.Per(10, 100*time.Millisecond)
	for _, c := range []struct {
		limit         jatah.Limit
		cost          int
		policy, state string
	}{
		{jatah.Limit{Algorithm: jatah.Concurrency, Max: 5}, 1, `q=5;qu="concurrent-requests"`, "r=4"},
		{jatah.Limit{Rate: fast}, 1, "q=10", "r=9;t=1"},
		{jatah.Limit{Rate: fast, Algorithm: jatah.FixedWindow}, 1, "q=10", "r=9;t=1"},
		{jatah.Limit{Rate: fast, Burst: 100}, 1, "q=100;w=1", "r=99;t=1"},
		{jatah.Limit{Rate: jatah.PerSecond(100), Burst: 20}, 1, "q=20", "r=19;t=1"},
		{jatah.Limit{Rates: []jatah.Rate{fast, jatah.PerMinute(60)}}, 1, `q=10, "a-2";q=60;w=60`, "r=9;t=1"},
		{jatah.Limit{Rate: jatah.Per(1, 2*time.Second)}, 1, "q=1;w=2", "r=0;t=2"}, // 0.5/s
		{jatah.Limit{Rate: jatah.Per(3, 1500*time.Millisecond)}, 1, "q=3;w=2", "r=2;t=1"},
		{jatah.Limit{Rate: jatah.PerSecond(0)}, 1, "q=0", "r=0"},
		{jatah.Limit{Rate: jatah.PerSecond(0)}, 0, "q=0", "r=0"},
		{jatah.Limit{Rate: jatah.PerSecond(0), Algorithm: jatah.FixedWindow}, 1, "q=0", "r=0"},
		{jatah.Limit{Rate: jatah.PerSecond(5)}, 6, "q=5;w=1", "r=5"},
		{jatah.Limit{Rate: jatah.PerSecond(5)}, 0, "q=5;w=1", "r=5;t=0"},
	} {
		synctest.Test(t, func(t *testing.T) {
			c.limit.Name = "a"
			path, body := "/v1/take", fmt.Sprintf(`{"limit":"a","key":"k","cost":%d}`, c.cost)
			if c.limit.Algorithm == jatah.Concurrency {
				path, body = "/v1/acquire", `{"limit":"a","key":"k"}`
			}
			w := newAPI(t, Config{}, c.limit).call("POST", path, body)
			testhttp.WantHeaders(t, c.limit, w, "RateLimit-Policy", `"a";`+c.policy, "RateLimit", `"a";`+c.state)
			_, reset, _ := strings.Cut(c.state, "t=")
			testhttp.WantHeaders(t, c.limit, w, "X-RateLimit-Reset", reset)
		})
	}
}
