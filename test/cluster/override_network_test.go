package clustertest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// A change of a network applies on all nodes when its call returns, whatever those nodes hold for its keys.
func TestAChangeOfANetworkAppliesAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := testnode.StartCluster(t, 3, jatah.Config{})
		for i := 4; i <= 5; i++ {
			testnode.WaitReady(t, c.Open(i, jatah.Config{Servers: testnode.Addrs(3)}))
		}
		var limiters []*jatah.Limiter
		for _, n := range c.Nodes() {
			limiters = append(limiters, mustLimit(t, n, jatah.Limit{Name: "api", Rate: jatah.PerMinute(100)}))
		}
		time.Sleep(5 * time.Second) // the allowances arrive
		passes := func(key string, rounds int) (passed int) {
			for i := range rounds * len(limiters) {
				if limiters[i%len(limiters)].Take(t.Context(), key, 1).OK {
					passed++
				}
			}
			return passed
		}
		remove := func(o jatah.Override) {
			if err := c.Node(2).RemoveOverride(t.Context(), "api", o); err != nil {
				t.Fatal(err)
			}
		}
		const quiet, busy, flooding = "203.0.113.1", "203.0.113.2", "203.0.113.3"
		passes(busy, 14)     // may get grants
		passes(flooding, 60) // gets cached denials

		setOverride(t, c.Node(5), "api", jatah.Override{Key: "203.0.113.0/24", Block: true})
		for _, key := range []string{quiet, busy, flooding} {
			expect.Equal(t, "passed under the block: "+key, passes(key, 1), 0)
		}
		expect.Equal(t, "passed outside the network", passes("203.0.114.1", 1), 5)
		remove(jatah.Override{Key: "::ffff:203.0.113.9/120", Block: true})
		expect.Equal(t, "passed after the block", []int{passes(quiet, 1), passes(busy, 1)}, []int{5, 5})

		raise := jatah.Override{Key: "203.0.0.0/16", Rate: jatah.PerMinute(1000)}
		setOverride(t, c.Node(4), "api", raise)
		for _, key := range []string{quiet, busy, flooding} { // 1200 together, so each counts apart
			expect.Equal(t, "passed under the raise: "+key, passes(key, 80), 400)
		}
		remove(raise)
		time.Sleep(overrideSpreads) // the owners recall the allowances
		if passed := passes(busy, 20); passed > 5 {
			t.Errorf("%d requests passed after the raise, want only the refill", passed)
		}
	})
}
