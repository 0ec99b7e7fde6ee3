package local

import (
	"context"
	"fmt"
	"runtime"
	"runtime/metrics"
	"time"

	"github.com/jatah-io/jatah/bench/report"
)

func memorySuite() report.Suite {
	return report.Suite{
		Name: "memory", Baseline: baseline, Modules: modules(), Run: runMemory,
		Doc: "What a peer keeps for each key: " +
			"growth of the objects in the heap after a collection (`/memory/classes/heap/objects:bytes`), " +
			"less the bytes of the keys themselves, which are strings that nobody else " +
			"holds. GC: the median of five full collections (`runtime.GC`) with all those keys, " +
			"and nothing else in the heap; the row nothing is a process without any limiter.",
	}
}

func runMemory(ctx context.Context, o report.Options, emit func(report.Sample)) error {
	sizes := []int{1_000_000, 10_000_000}
	if o.Short {
		sizes = []int{100_000}
	}
	for _, keys := range sizes {
		rounds := o.Rounds
		if keys > 1_000_000 || o.Short {
			rounds = 1 // memory hardly varies, and filling takes long
		}
		for round := range rounds {
			emitGC(keys, "nothing", emit)
			for _, p := range peersOf(o) {
				if keys > 1_000_000 && !p.big {
					continue
				}
				if err := weigh(ctx, p, keys, emit); err != nil {
					return fmt.Errorf("%s, %d keys: %w", p.name, keys, err)
				}
			}
			o.Log("memory: %d keys: round %d of %d", keys, round+1, rounds)
		}
	}
	return nil
}

// weigh fills a peer with keys. Only the peer keeps references to them.
func weigh(ctx context.Context, p peer, keys int, emit func(report.Sample)) error {
	quietHeap()
	before := heapObjects()
	s, err := p.known(ctx, lasting, keys)
	if err != nil {
		return err
	}
	defer runtime.KeepAlive(s) // most peers have nothing to close, and would be collected too early
	defer s.close()
	quietHeap()
	beside := float64(heapObjects()-before) - float64(keyBytes(keys))
	params := map[string]float64{"keys": float64(keys)}
	emit(report.Sample{
		Case: "state", Peer: p.name, Unit: "B/key", Params: params,
		Values: []float64{beside / float64(keys)}, Note: p.note,
	})
	emitGC(keys, p.name, emit)
	return nil
}

// emitGC measures full collections of the current heap.
func emitGC(keys int, peer string, emit func(report.Sample)) {
	var took []float64
	for range 5 {
		start := time.Now()
		runtime.GC()
		took = append(took, float64(time.Since(start))/float64(time.Millisecond))
	}
	emit(report.Sample{
		Case: "GC", Peer: peer, Unit: "ms", Params: map[string]float64{"keys": float64(keys)},
		Values: []float64{report.Median(took)},
	})
}

// quietHeap collects until no garbage is left. Objects with finalizers and objects in pools need a second round.
func quietHeap() {
	runtime.GC()
	runtime.GC()
}

// heapObjects is the size of the objects in the heap, in bytes.
func heapObjects() uint64 {
	s := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(s)
	return s[0].Value.Uint64()
}
