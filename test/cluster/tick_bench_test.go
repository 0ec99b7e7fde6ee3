//go:build unix

package clustertest

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// BenchmarkTick is the processor time of a whole cluster on loopback for one sync interval. Its first node uses each
// hot key once in that time. So it measures reports, grants and backups, and without keys what members cost at rest.
func BenchmarkTick(b *testing.B) {
	for _, c := range []struct{ nodes, busy int }{{3, 0}, {10, 0}, {3, 3000}} {
		b.Run(fmt.Sprintf("nodes=%d/busy=%d", c.nodes, c.busy), func(b *testing.B) {
			n, l := loopbackCluster(b, c.nodes)
			var requests []node.Request
			for _, key := range benchKeys(c.busy) {
				requests = append(requests, node.Request{Limiter: internal(l), Key: key, Cost: 1})
			}
			decisions, ticks := make([]hybrid.Decision, 0, c.busy), time.Tick(100*time.Millisecond)
			tick := func() {
				internalNode(n).AppendBatch(b.Context(), decisions, requests)
				<-ticks
			}
			for range 20 {
				tick()
			}
			before := processorTime()
			for b.Loop() {
				tick()
			}
			b.ReportMetric(float64((processorTime()-before).Microseconds())/float64(b.N), "cpu-µs/op")
		})
	}
}

// loopbackCluster starts n nodes with one limit, and returns the first.
func loopbackCluster(b *testing.B, n int) (first *jatah.Node, limiter *jatah.Limiter) {
	cfg := jatah.Config{Bind: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler)}
	for i := range n {
		cfg.Node = fmt.Sprint("n", i)
		node := testnode.Start(b, cfg)
		l := testnode.Limit(b, node, jatah.Limit{Name: "api", Rate: jatah.PerSecond(1000)})
		if i == 0 {
			first, limiter, cfg.Join = node, l, []string{node.Addr()}
		}
	}
	return first, limiter
}
