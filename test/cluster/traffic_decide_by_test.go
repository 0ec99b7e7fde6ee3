package cluster_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/test/kit/testnode"
)

func TestDecideByLetsTheFallbackDecideAndCountsOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		limit := jatah.Limit{Name: "api", Rate: jatah.PerDay(900), Mode: jatah.Strict}
		c := testnode.StartCluster(t, 3, testnode.Config{Limits: []jatah.Limit{limit}})
		time.Sleep(time.Second)
		api, _ := c.Node(1).Lookup("api")
		state, err := api.Peek(t.Context(), "alice")
		if err != nil {
			t.Fatal(err)
		}
		node := c.Node(1)
		if state.Owner == node.Name() {
			node = c.Node(2)
			api, _ = node.Lookup("api")
		}
		const delay, patience = 15 * time.Millisecond, 5 * time.Millisecond
		c.SetConditions(simnet.Conditions{DelayMin: delay, DelayMax: delay})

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
		if took := time.Since(began); took != patience {
			t.Errorf("the calls took %v, want %v", took, patience)
		}

		time.Sleep(2 * time.Second)
		state, err = api.Peek(t.Context(), "alice")
		if err != nil || state.Spent != 111 {
			t.Errorf("the owner has counted %d tokens, want 111; error: %v", state.Spent, err)
		}
	})
}
