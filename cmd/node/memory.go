package main

import (
	"context"
	"log/slog"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// limitMemory tells the collector what is meant by max_memory, unless GOMEMLIMIT does: it collects more often, rather than let the process grow far beyond
// it. A quarter is for garbage, the rest for all that is not keys.
func limitMemory(keys int64, log *slog.Logger) {
	if keys == 0 || os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	limit := keys + keys/4 + 128<<20
	debug.SetMemoryLimit(limit)
	log.Info("the collector keeps memory below a soft limit, made from max_memory; GOMEMLIMIT sets another one", "max_memory", keys, "soft_limit", limit)
}

// paceCollector keeps garbage small beside many keys, until ctx ends. It leaves a GOGC of the environment alone.
// Go lets the heap double between two collections. But records have no pointers, so they make no collection dearer.
func paceCollector(ctx context.Context) {
	heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/total:bytes"}}
	for last := 100; os.Getenv("GOGC") == ""; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
		}
		metrics.Read(heap)
		if percent := gcPercent(heap[0].Value.Uint64(), heap[1].Value.Uint64()); percent != last {
			debug.SetGCPercent(percent)
			last = percent
		}
	}
}

// gcPercent allows as much garbage as the collector has to scan, and 8 MiB more. It goes in steps from 20 to 100.
func gcPercent(live, scanned uint64) int {
	return 10 * int(min(10, max(2, 10*(scanned+8<<20)/max(1, live))))
}
