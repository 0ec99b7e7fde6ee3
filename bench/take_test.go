package bench

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bench/local"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// BenchmarkTake compares a node alone with other libraries.
func BenchmarkTake(b *testing.B) { local.Takes(b, local.Peers()...) }

// BenchmarkMode is an allowed take in each mode. In a cluster, other nodes own all its keys, which is the worst case.
func BenchmarkMode(b *testing.B) {
	for _, size := range []int{1, 3} {
		for _, mode := range []jatah.Mode{jatah.Auto, jatah.Hybrid, jatah.Strict, jatah.Split} {
			path := "local"
			if mode == jatah.Strict && size > 1 {
				path = "forwarded"
			}
			b.Run(fmt.Sprintf("nodes=%d/mode=%s/path=%s", size, mode, path), func(b *testing.B) {
				nodes, l := start(b, size, jatah.Config{}, jatah.Limit{Name: "api", Rate: jatah.PerSecond(1e9), Mode: mode})
				takeOnPath(b, nodes[0], l, pickKeys(b, l, size > 1 && mode != jatah.Split), path == "forwarded")
			})
		}
	}
}

func takeOnPath(b *testing.B, node *jatah.Node, l *jatah.Limiter, keys []string, forwarded bool) {
	ctx := b.Context()
	take := func(i int) bool {
		d := l.Take(ctx, keys[i%len(keys)], 1)
		return d.OK && (d.Source == jatah.SourceLocal || d.Source == jatah.SourceOwner) // and not by a fallback
	}
	waited := func() int { return int(node.Inspect().Stats().Limits[0].Waited) }
	for i, begin := 0, time.Now(); time.Since(begin) < 300*time.Millisecond; i++ {
		take(i) // grants follow the demand of the last ticks
	}
	for _, goroutines := range []int{1, 64} {
		b.Run(fmt.Sprint("goroutines=", goroutines), func(b *testing.B) {
			before := waited()
			local.Measure(b, goroutines, take)
			n := waited() - before
			b.ReportMetric(float64(n)/float64(b.N), "forwards/op")
			// A grant may run out or expire, so a few takes on the local path are forwarded too.
			if forwarded && n != b.N || !forwarded && n > len(keys)+b.N/100 {
				b.Fatalf("%d of %d takes were forwarded", n, b.N)
			}
		})
	}
}

// start returns a node alone, or an encrypted cluster on the loopback interface. The Limiter is that of the node n0.
func start(b *testing.B, size int, cfg jatah.Config, limit jatah.Limit) (nodes []*jatah.Node, l *jatah.Limiter) {
	if size > 1 {
		cfg.Bind, cfg.Secret = "127.0.0.1:0", []byte("0123456789abcdef")
		cfg.Profile, cfg.ForwardTimeout = "wan", time.Second // so that a busy machine does not cause a fallback
	}
	for i := range size {
		cfg.Node = fmt.Sprint("n", i)
		nodes = append(nodes, testnode.Start(b, cfg, limit))
		cfg.Join = []string{nodes[0].Addr()}
	}
	unsettled := func(n *jatah.Node) bool {
		info := n.Inspect().Info()
		return info.K != size || info.Lease <= 0 || info.Handoffs > 0
	}
	for begin := time.Now(); size > 1 && slices.ContainsFunc(nodes, unsettled); time.Sleep(10 * time.Millisecond) {
		if time.Since(begin) > time.Minute {
			b.Fatal("the cluster has not settled")
		}
	}
	l, _ = nodes[0].Lookup(limit.Name)
	return nodes, l
}

// pickKeys returns 100 keys. If foreign is set, the node n0 owns none of them.
func pickKeys(b *testing.B, l *jatah.Limiter, foreign bool) (keys []string) {
	for i := 0; len(keys) < 100; i++ {
		state, err := l.Peek(b.Context(), fmt.Sprint("user:", i))
		if err != nil {
			b.Fatal(err)
		}
		if !foreign || state.Owner != "n0" {
			keys = append(keys, state.Key)
		}
	}
	return keys
}
