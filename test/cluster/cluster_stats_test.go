package clustertest

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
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
	if es := n.Inspect().Events(0); len(es) < 2 || es[len(es)-1].Kind == "" ||
		!slices.ContainsFunc(es, func(e inspect.Event) bool {
			return e.Kind == "reload" && e.Text == "applied" && e.Seq < 77
		}) {
		t.Errorf("events: %+v", es)
	}
	c, err := n.Inspect().ClusterStats(t.Context())
	if err != nil || len(c.Nodes) != 1 || c.Missing != nil || c.Unknown != nil {
		t.Fatalf("%+v, %v", c, err)
	}
	want := []inspect.LimitStats{{Name: "api", NearLimit: 1, Keys: 1}}
	want[0].Allowed[jatah.SourceLocal], want[0].Denied[jatah.SourceLocal] = 2, 1
	if x := c.Nodes[0]; x.Node != n.Name() || !x.Ready || x.K != 1 || x.Omitted != 0 ||
		!reflect.DeepEqual(x.Stats.Limits, want) || x.Stats.Members != 1 {
		t.Errorf("%+v", x)
	}
	n.Close()
	if _, err := n.Inspect().ClusterStats(t.Context()); !errors.Is(err, jatah.ErrClosed) {
		t.Errorf("after Close: %v", err)
	}
}

// In mode strict, a decision waits at every node but the key's owner. In mode split, no decision waits.
func TestClusterStatsCountTheDecisionsThatWaited(t *testing.T) {
	for mode, want := range map[jatah.Mode]uint64{jatah.Strict: 2 * 5, jatah.Split: 0} {
		inBubble(t, 72, jatah.Limit{Name: "api", Rate: jatah.PerMinute(100), Mode: mode}, 0, func(b *bubble) {
			b.start(3)
			for _, h := range b.hosts {
				for range 5 {
					h.life.Load().lim.Take(b.t.Context(), "ada", 1)
				}
			}
			c, err := b.hosts[0].node().Inspect().ClusterStats(b.t.Context())
			var waited uint64
			for _, n := range c.Nodes {
				waited += n.Stats.Limits[0].Waited
			}
			if err != nil || waited != want {
				b.t.Errorf("%v: %d decisions waited, want %d (%v)", mode, waited, want, err)
			}
		})
	}
}

// Every node gets the counters of all members, names the unresponsive ones, and has events for joins and departures.
func TestClusterStatsOfACluster(t *testing.T) {
	inBubble(t, 71, jatah.Limit{Name: "api", Rate: jatah.PerSecond(20), Burst: 20}, 0, func(b *bubble) {
		b.start(4)
		ctx := context.Background()
		allowed, denied := uint64(0), uint64(0)
		for i := range 30 {
			for _, h := range b.hosts {
				if h.life.Load().lim.Take(ctx, fmt.Sprint("k", i%3), 1).OK {
					allowed++
				} else {
					denied++
				}
			}
			time.Sleep(20 * time.Millisecond)
		}
		time.Sleep(200 * time.Millisecond)
		for _, h := range b.hosts {
			c, err := h.node().Inspect().ClusterStats(ctx)
			if err != nil || len(c.Nodes) != 4 || c.Missing != nil || c.Unknown != nil {
				b.t.Fatalf("%s: %+v, %v", h.name, c, err)
			}
			var yes, no, forwards uint64
			for _, n := range c.Nodes {
				forwards += n.Stats.Forward.Latency.Count
				for source, allowed := range n.Stats.Limits[0].Allowed {
					yes += allowed
					no += n.Stats.Limits[0].Denied[source]
				}
				if !n.Ready || n.K != 4 || n.Stats.Members != 4 || n.Stats.PacketsOut == 0 {
					b.t.Errorf("%s of %s: %+v", h.name, n.Node, n)
				}
			}
			if yes != allowed || no != denied || forwards == 0 {
				b.t.Errorf("%s: %d allowed, %d denied, %d forwards; %d and %d were",
					h.name, yes, no, forwards, allowed, denied)
			}
		}
		b.hosts[2].crash()
		b.hosts[3].leave()
		c, err := b.hosts[0].node().Inspect().ClusterStats(ctx)
		if err != nil || len(c.Nodes) != 2 || !slices.Equal(c.Missing, []string{"n3"}) {
			b.t.Errorf("without two: %+v, %v", c, err)
		}
		noted := func(event string) {
			b.within(gossipTime, event, func() bool { return slices.Contains(kinds(b.hosts[0].node()), event) })
		}
		for _, want := range []string{"started n1", "ready ", "joined n2", "joined n3", "failed n3", "left n4"} {
			noted(want)
		}
		if err := b.hosts[0].node().Forget(ctx, "n3"); err != nil {
			b.t.Error(err)
		}
		noted("forgotten n3")
	})
}
