package hybrid

import (
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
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
