package cluster_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/middleware"
)

// streams is a handler whose responses stay open, as server-sent events do.
type streams struct{ open atomic.Int64 }

func (s *streams) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	s.open.Add(1)
	defer s.open.Add(-1)
	<-r.Context().Done()
}

// connect lets each of ten users try to open three streams at a node. The streams end with ctx.
func (s *streams) connect(ctx context.Context, n *jatah.Node) {
	h := middleware.Limit(limittest.Resolve(n, "streams"), middleware.ByIP)(s)
	for i := range 30 {
		r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/events", nil)
		r.RemoteAddr = fmt.Sprintf("192.0.2.%d:1234", i%10)
		go h.ServeHTTP(httptest.NewRecorder(), r)
		time.Sleep(10 * time.Millisecond)
	}
	time.Sleep(time.Second)
}

// A node with 30 open streams is cut off for longer than the TTL of their permits.
func TestOpenStreamsCountAgainAfterAnOutage(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	const ttl = 12 * time.Second
	for name, tc := range map[string]struct {
		servers, instances int
		fallback           jatah.Fallback
		replaced           bool // during the outage, the users open as many streams at another node
	}{
		"an instance":           {servers: 3, instances: 2},
		"a peer":                {instances: 3},
		"fallback deny":         {servers: 3, instances: 2, fallback: jatah.FallbackDeny},
		"no permit is free":     {servers: 3, instances: 2, replaced: true},
		"none is free, on wait": {servers: 3, instances: 2, fallback: jatah.FallbackWait, replaced: true},
	} {
		simulateCase(t, name, func(t *testing.T) {
			limit := jatah.Limit{Name: "streams", Algorithm: jatah.Concurrency, Max: 3, TTL: ttl,
				Fallback: tc.fallback}
			c := testnode.StartFleet(t, scale.FirstSeed(), tc.servers, tc.instances, []jatah.Limit{limit})
			last := tc.servers + tc.instances
			cutOff, other := c.Node(last), c.Node(last-1)
			var s streams
			first, closeFirst := context.WithCancel(t.Context())
			second, closeSecond := context.WithCancel(t.Context())
			s.connect(first, cutOff)
			c.Isolate(last)
			time.Sleep(ttl + 5*time.Second)
			if tc.replaced {
				s.connect(second, other)
				expect.Equal(t, "open during the outage", s.open.Load(), 60)
			}
			c.Net.Reconnect(testnode.Addr(last))
			time.Sleep(ttl)
			closeSecond()
			time.Sleep(time.Second)
			s.connect(t.Context(), other)
			expect.Equal(t, "open after the outage", s.open.Load(), 30)

			closeFirst()
			time.Sleep(ttl / 2) // long enough for a renewal, and too short for a leaked permit to expire
			expect.Equal(t, "open after the first streams have ended", s.open.Load(), 0)
			s.connect(t.Context(), other)
			expect.Equal(t, "opened in their place", s.open.Load(), 30)
		})
	}
}
