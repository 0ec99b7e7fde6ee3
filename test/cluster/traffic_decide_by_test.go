package cluster_test

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
)

func TestDecideByLetsTheFallbackDecideAndCountsOnce(t *testing.T) {
	simulate(t, func(t *testing.T) {
		limit := jatah.Limit{Name: "api", Rate: jatah.PerDay(900), Mode: jatah.Strict}
		c := threeNodes(t, limit)
		time.Sleep(time.Second)
		api := c.Limiter(1, "api")
		state := limittest.Peek(t, api, "alice")
		node := c.Node(1)
		if state.Owner == node.Name() {
			node = c.Node(2)
			api, _ = node.Lookup("api")
		}
		const delay, patience = 15 * time.Millisecond, 5 * time.Millisecond
		c.SetDelay(delay, delay)

		began := time.Now()
		ctx := hybrid.DecideBy(t.Context(), began.Add(patience))
		take := api.Take(ctx, "alice", 1)
		all := node.TakeAll(ctx, []jatah.Request{{Limiter: api, Key: "alice", Cost: 10}})
		charge := api.Charge(ctx, "alice", 100)
		for _, d := range []jatah.Decision{take, all.Decisions[0], charge} {
			if !d.OK || d.Source != jatah.SourceFallback {
				t.Errorf("%v by %v, want an admission by the fallback", d, d.Source)
			}
		}
		expect.Equal(t, "the time of the calls", time.Since(began), patience)

		time.Sleep(2 * time.Second)
		expect.Equal(t, "tokens that the owner has counted", limittest.Peek(t, api, "alice").Spent, 111)
	})
}
