package clustertest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// kinds returns the kind and the member of each event of a node.
func kinds(n *jatah.Node) (all []string) {
	for _, e := range n.Inspect().Events(0) {
		all = append(all, e.Kind+" "+e.Node)
	}
	return all
}

func TestClusterStatsAlone(t *testing.T) {
	n, api := lone(t, jatah.Limit{Name: "api", Rate: jatah.PerHour(2)})
	for range 3 {
		api.Take(t.Context(), "a", 1)
	}
	n.Inspect().Note(inspect.Event{Kind: "reload", Text: "applied", Seq: 77})
	events := n.Inspect().Events(0)
	i := slices.IndexFunc(events, func(e inspect.Event) bool { return e.Kind == "reload" })
	if i < 1 || events[len(events)-1].Kind == "" {
		t.Fatalf("events = %+v, want the start and a reload", events)
	}
	expect.Has(t, "the reload", events[i], expect.Values{"Text": "applied", "Seq": i + 1})
	c, err := testnode.Internal(n).Inspect().ClusterStats(t.Context())
	if err != nil || len(c.Nodes) != 1 {
		t.Fatalf("ClusterStats = %+v, %v, want one node", c, err)
	}
	expect.Has(t, "ClusterStats", c, expect.Values{"Missing": nil, "Unknown": nil})
	want := []inspect.LimitStats{{Name: "api", NearLimit: 1, Keys: 1}}
	want[0].Allowed[jatah.SourceLocal], want[0].Denied[jatah.SourceLocal] = 2, 1
	expect.Has(t, "the node", c.Nodes[0], expect.Values{"Node": n.Name(), "Ready": true, "K": 1, "Omitted": 0})
	expect.Has(t, "its statistics", c.Nodes[0].Stats, expect.Values{"Limits": want, "Members": 1})
	n.Close()
	if _, err := testnode.Internal(n).Inspect().ClusterStats(t.Context()); !errors.Is(err, jatah.ErrClosed) {
		t.Errorf("after Close: got %v, want ErrClosed", err)
	}
}

// In mode strict, a decision waits at every node but the key's owner. In mode split, no decision waits.
func TestClusterStatsCountTheDecisionsThatWaited(t *testing.T) {
	for mode, want := range map[jatah.Mode]uint64{jatah.Strict: 2 * 5, jatah.Split: 0} {
		inCluster(t, 72, jatah.Limit{Name: "api", Rate: jatah.PerMinute(100), Mode: mode}, 0, func(cc *checkedCluster) {
			cc.start(3)
			for _, h := range cc.hosts {
				for range 5 {
					h.limiter().Take(cc.t.Context(), "ada", 1)
				}
			}
			c, err := testnode.Internal(cc.hosts[0].node()).Inspect().ClusterStats(cc.t.Context())
			var waited uint64
			for _, n := range c.Nodes {
				waited += n.Stats.Limits[0].Waited
			}
			if err != nil || waited != want {
				cc.t.Errorf("%v: %d decisions waited, want %d (%v)", mode, waited, want, err)
			}
		})
	}
}

// Every node gets the counters of all members, names the unresponsive ones, and has events for joins and departures.
func TestClusterStatsOfACluster(t *testing.T) {
	inCluster(t, 71, jatah.Limit{Name: "api", Rate: jatah.PerSecond(20), Burst: 20}, 0, func(cc *checkedCluster) {
		cc.start(4)
		ctx := context.Background()
		allowed, denied := uint64(0), uint64(0)
		for i := range 30 {
			for _, h := range cc.hosts {
				if h.limiter().Take(ctx, fmt.Sprint("k", i%3), 1).OK {
					allowed++
				} else {
					denied++
				}
			}
			time.Sleep(20 * time.Millisecond)
		}
		time.Sleep(200 * time.Millisecond)
		for _, h := range cc.hosts {
			c, err := testnode.Internal(h.node()).Inspect().ClusterStats(ctx)
			if err != nil || len(c.Nodes) != 4 {
				cc.t.Fatalf("ClusterStats at %s = %+v, %v, want four nodes", h.name, c, err)
			}
			expect.Has(cc.t, "ClusterStats at "+h.name, c, expect.Values{"Missing": nil, "Unknown": nil})
			var yes, no, forwards uint64
			for _, n := range c.Nodes {
				forwards += n.Stats.Forward.Latency.Count
				for source, allowed := range n.Stats.Limits[0].Allowed {
					yes += allowed
					no += n.Stats.Limits[0].Denied[source]
				}
				expect.Has(cc.t, n.Node, n, expect.Values{"Ready": true, "K": 4})
				expect.Equal(cc.t, "members of "+n.Node, n.Stats.Members, 4)
				expect.Equal(cc.t, n.Node+" has sent packets", n.Stats.PacketsOut > 0, true)
			}
			expect.Equal(cc.t, "allowed, as seen by "+h.name, yes, allowed)
			expect.Equal(cc.t, "denied, as seen by "+h.name, no, denied)
			expect.Equal(cc.t, h.name+" sees forwarded requests", forwards > 0, true)
		}
		cc.hosts[2].crash()
		cc.hosts[3].leave()
		c, err := testnode.Internal(cc.hosts[0].node()).Inspect().ClusterStats(ctx)
		expect.Is(cc.t, "ClusterStats without two nodes", err, nil)
		expect.Equal(cc.t, "nodes that answered", len(c.Nodes), 2)
		expect.Equal(cc.t, "missing nodes", c.Missing, []string{"n3"})
		noted := func(event string) {
			cc.within(gossipTime, event, func() bool { return slices.Contains(kinds(cc.hosts[0].node()), event) })
		}
		for _, want := range []string{"started n1", "ready ", "joined n2", "joined n3", "failed n3", "left n4"} {
			noted(want)
		}
		if err := cc.hosts[0].node().Forget(ctx, "n3"); err != nil {
			cc.t.Error(err)
		}
		noted("forgotten n3")
	})
}
