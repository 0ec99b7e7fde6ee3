package cluster_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func TestAFallbackThatDeniesOutlastsAShortPauseOfTheOwner(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	for _, limit := range []jatah.Limit{
		{Name: "api", Rate: jatah.PerDay(1000), Mode: jatah.Strict, Fallback: jatah.FallbackDeny},
		{Name: "api", Rate: jatah.PerDay(1000), Mode: jatah.Strict, Fallback: jatah.FallbackWait},
		{Name: "api", Algorithm: jatah.Concurrency, Max: 1000, Fallback: jatah.FallbackDeny},
	} {
		awayFromTheOwner(t, limit, func(t *testing.T, c *testnode.Cluster, l *jatah.Limiter, key string) {
			c.Net.Pause(testnode.Addr(1))
			time.AfterFunc(80*time.Millisecond, func() { c.Net.Resume(testnode.Addr(1)) })
			var requests sync.WaitGroup
			for i := range 20 {
				requests.Go(func() {
					hold, r := c.Node(2).Hold(t.Context(), []jatah.Request{{Limiter: l, Key: key, Cost: 1}})
					defer hold.Settle(t.Context(), nil)
					limittest.WantOK(t, fmt.Sprint("request ", i, " under ", limit.Fallback), r.Decisions[0])
				})
				time.Sleep(5 * time.Millisecond)
			}
			requests.Wait()
		})
	}
}
