package hybrid

import (
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/spec"
)

// BenchmarkTakeFromRecord is the path of a key that is too quiet for a cell, without the cache misses of many keys.
func BenchmarkTakeFromRecord(b *testing.B) {
	l, err := manyOverrides(b, 0, false).e.Define(spec.Spec{Name: "quiet", Rate: bucket.Per(100, time.Minute), Burst: 1e6})
	if err != nil {
		b.Fatal(err)
	}
	l.def.Load().Transient = true // its keys get no cells
	var keys [1024]string
	for i := range keys {
		keys[i] = fmt.Sprintf("user:%08d", i)
	}
	ctx := b.Context()
	for i := 0; b.Loop(); i++ {
		if d := l.Take(ctx, keys[i%len(keys)], 1); !d.OK {
			b.Fatalf("got %+v, want it allowed", d)
		}
	}
}

// BenchmarkServeDenial measures what the history adds to an owner's work for a forwarded denial, without the network.
// The history cannot hold the larger number of keys, so each of their denials evicts one.
func BenchmarkServeDenial(b *testing.B) {
	for _, count := range []int{100, 200_000} {
		for _, recorded := range []bool{false, true} {
			b.Run(fmt.Sprintf("keys=%d/recorded=%v", count, recorded), func(b *testing.B) {
				e := manyOverrides(b, 0, false).e
				l, err := e.Define(spec.Spec{Name: "slow", Rate: bucket.Per(1, time.Hour)})
				if err != nil {
					b.Fatal(err)
				}
				keys := make([]string, count)
				for i := range keys {
					keys[i] = fmt.Sprintf("user:%08d", i)
					l.Take(b.Context(), keys[i], 1)
				}
				b.ReportAllocs()
				for i := 0; b.Loop(); i++ {
					r := owner.Request{Policy: &l.def.Load().Policy, Key: keys[i%count], Tokens: 1, RecordDenial: recorded}
					var d owner.Decision
					if e.serveRequest(e.Now(), &r, &d); d.Status != owner.Denied {
						b.Fatalf("got %+v, want a denial", d)
					}
				}
			})
		}
	}
}
