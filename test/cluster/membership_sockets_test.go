package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/checked"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// Three nodes on real sockets keep one limit together.
func TestThreeNodes(t *testing.T) {
	scale.SkipIfShort(t)
	var nodes []*jatah.Node
	var join []string
	for i := range 3 {
		n := testnode.Open(t, testnode.Config{Node: fmt.Sprint("n", i), Bind: "127.0.0.1:0", Join: join})
		join = append(join, n.Addr())
		nodes = append(nodes, n)
	}
	testnode.WaitReady(t, nodes...)
	var limits []*jatah.Limiter
	for _, n := range nodes {
		limits = append(limits, testnode.Limit(t, n, jatah.Limit{Name: "api", Rate: jatah.PerDay(1), Burst: 30}))
	}
	calls := testnode.RouteTo(t, limits...).Send("k", 200, 0)
	expect.Equal(t, "errors", calls.Failed(), 0)
	admitted := calls.Allowed()
	owed := calls.Count(func(d testnode.Call) bool { return d.OK && d.Source == jatah.SourceFallback })
	// A busy machine may stall a node, and that is a fault. The others then spend their fallback shares, and the
	// paused node may allow one more burst.
	most := 30 + owed
	for _, n := range nodes {
		most += 30 * int(testnode.Internal(n).Inspect().FullStats().Pauses)
	}
	if admitted == 0 || admitted > most {
		t.Errorf("three nodes admitted %d, at most %d of 30, with %d by fallback", admitted, most, owed)
	}
	for _, n := range nodes {
		for start := time.Now(); len(n.Inspect().Info().Members) != 3 || n.Ready() != nil; {
			if time.Since(start) > checked.GossipTime {
				t.Fatalf("%s: got %+v, want a ready node with three members", n.Name(), n.Inspect().Info())
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
}
