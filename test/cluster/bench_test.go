package clustertest

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func benchKeys(n int) []string {
	keys := make([]string, n)
	for i := range keys {
		keys[i] = fmt.Sprintf("user:%08d", i)
	}
	return keys
}

// BenchmarkTake is an allowed take of a node alone. With the large burst, hot keys get grants. With the small one,
// each take reads and writes the key's record. bench/local has more cases, and the peers.
func BenchmarkTake(b *testing.B) {
	for _, burst := range []int64{1e12, 100} {
		for _, n := range []int{1, 1 << 10, 1 << 20} {
			b.Run(fmt.Sprintf("burst=%d/keys=%d", burst, n), func(b *testing.B) { benchTake(b, burst, benchKeys(n)) })
		}
	}
}

// benchLimit is a limit of a node alone that refills faster than any benchmark takes, and knows the keys.
func benchLimit(b *testing.B, burst int64, keys []string) *jatah.Limiter {
	node := testnode.Start(b, jatah.Config{})
	l := testnode.Limit(b, node, jatah.Limit{Name: "api", Rate: jatah.PerSecond(1e9), Burst: burst})
	for _, key := range keys {
		l.Take(b.Context(), key, 1)
	}
	return l
}

// withGrants is a limit whose hot keys get grants.
func withGrants(b *testing.B, keys []string) *jatah.Limiter { return benchLimit(b, 1<<40, keys) }

func benchTake(b *testing.B, burst int64, keys []string) {
	ctx, l := b.Context(), benchLimit(b, burst, keys)
	b.ReportAllocs()
	b.ResetTimer()
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			l.Take(ctx, keys[rand.IntN(len(keys))], 1)
		}
	})
}
