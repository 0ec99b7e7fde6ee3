package cluster_test

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func takeInline(t *testing.T, n *jatah.Node, limit, key string, times int) {
	t.Helper()
	l, err := testnode.Internal(n).Resolve(limit)
	must(t, err)
	for range times {
		hybrid.Take(t.Context(), l, key, 1)
	}
	time.Sleep(time.Second) // until the cached denials are on record
}

func TestEachNodeExplainsAnInlineLimitAlike(t *testing.T) {
	withCluster(t, 3, testnode.Config{}, func(t *testing.T, c *testnode.Cluster) {
		takeInline(t, c.Node(2), "7/h", "solo", 20)
		want := explainOne(t, c.Node(2), "solo")
		expect.Has(t, "at n2", want, expect.Values{"Verdict": inspect.VerdictDenied, "Denials": 13, "Spent": 7})
		for _, n := range c.Nodes() {
			for _, limit := range []string{"", "7/h", "7/1h"} {
				all, err := n.Inspect().Explain(t.Context(), inspect.ExplainQuery{Key: "solo", Limit: limit})
				if err != nil || len(all.Explanations) != 1 {
					t.Fatalf("%s under %q: got %+v, %v, want one explanation", n.Name(), limit, all, err)
				}
				expect.Has(t, n.Name()+" under "+limit, all.Explanations[0], expect.Values{"Limit": "7/h",
					"Verdict": want.Verdict, "Quota": want.Quota, "Denials": want.Denials, "Spent": want.Spent})
			}
		}
	})
}

// Only n2 knows of the child.
func TestEachNodeKnowsThatATotalIsShared(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := threeNodes(t, jatah.Limit{Name: "total", Rate: jatah.PerHour(10)})
		takeInline(t, c.Node(2), "100/h,parent=total", "ada", 3)
		denialsOf(t, c.Node(1), takeTarget{Limit: "total", Key: "direct"}, 1)
		e := explainOne(t, c.Node(1), "total")
		expect.Equal(t, "Shared", e.Shared, true)
		wantMention(t, e.Text, "All keys of the limits under total share this total")
		top, err := c.Node(1).Inspect().Top(t.Context(), "total", 10)
		expect.Is(t, "Top", err, nil)
		shared := map[string]bool{}
		for _, k := range top.Limits[0].Used {
			shared[k.Key] = k.Shared
		}
		expect.Equal(t, "shared keys", shared, map[string]bool{"total": true, "direct": false})
	})
}

func TestExplainNamesTheBlockOfAnyParent(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := testnode.Start(t, testnode.Config{}, jatah.Limit{Name: "total", Rate: jatah.PerHour(10)},
			jatah.Limit{Name: "region", Rate: jatah.PerHour(10), Parent: "total"},
			jatah.Limit{Name: "tenant", Rate: jatah.PerHour(10), Parent: "region"})
		denialsOf(t, n, takeTarget{Limit: "tenant", Key: "ada"}, 1)
		expect.Is(t, "SetOverride", n.SetOverride(t.Context(), "total", jatah.Override{Prefix: "t", Block: true}), nil)
		e := explainOne(t, n, "ada")
		expect.Has(t, "the tenant", e, expect.Values{"Verdict": inspect.VerdictDenied, "Blocked": false, "Shared": false})
		wantMention(t, e.Text, `The parent limit total is blocked. The block for all keys that begin with "t" ends when`)
		expect.Equal(t, "region is shared", explainOne(t, n, "region").Shared, true)
	})
}

func TestALimitCountsTheDenialsOfItsParentApart(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := threeNodes(t, jatah.Limit{Name: "total", Rate: jatah.PerHour(10)},
			jatah.Limit{Name: "tenant", Rate: jatah.PerHour(1000), Parent: "total"})
		for _, n := range c.Nodes() {
			denied := denialsOf(t, n, takeTarget{Limit: "tenant", Key: "ada"}, 20)
			tenant := n.Inspect().Stats().Limits[0]
			expect.Has(t, n.Name(), tenant, expect.Values{"Name": "tenant", "DeniedByOthers": uint64(denied),
				"Denied": [5]uint64{}})
		}
	})
}
