package clustertest

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// A request without an answer is counted once, under its reason.
func TestForwardsThatFailAreCountedByReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testnode.StartCluster(t, 2, jatah.Config{ForwardTimeout: 50 * time.Millisecond,
			Limits: []jatah.Limit{{Name: "api", Rate: jatah.PerHour(1000), Mode: jatah.Strict}}})
		nodes := c.Nodes()
		if nodes[0].Inspect().Info().Leader == "n1" { // the leader would take the keys of the unresponsive one
			slices.Reverse(nodes)
		}
		l, _ := nodes[0].Lookup("api")
		key := keysOwnedBy(t, nodes[1], 1)[0]
		wantCounts := func(when string, timedOut, unresponsive, canceled uint64) {
			t.Helper()
			a := nodes[0].Inspect().Stats().Forward
			expect.Has(t, when, a, expect.Values{"TimedOut": timedOut, "Unresponsive": unresponsive, "Canceled": canceled})
		}
		if d := l.Take(t.Context(), key, 1); d.Source != jatah.SourceOwner {
			t.Errorf("with an owner: %+v", d)
		}
		wantCounts("with an owner", 0, 0, 0)

		time.Sleep(time.Second) // timeouts are longer just after a join
		c.Net.Isolate(nodes[1].Addr())
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Millisecond, cancel)
		l.Take(ctx, key, 1)
		wantCounts("when the context has ended", 0, 0, 1)
		time.Sleep(100 * time.Millisecond) // the previous forwarded request goes on without its caller
		before := nodes[0].Inspect().Stats().Forward.TimedOut
		time.Sleep(time.Second)
		for range 3 {
			l.Take(t.Context(), key, 1)
		}
		wantCounts("when the owner is known to be unresponsive", before, 3, 1)
		if n := testnode.Internal(nodes[0]).Inspect().FullStats().Ticks; n.Count == 0 {
			t.Error("no tick was timed")
		}
	})
}
