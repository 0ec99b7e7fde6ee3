package daemon

import (
	"context"
	"log/slog"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// limitMemory derives Go's soft memory limit from max_memory, unless GOMEMLIMIT is set. It adds a quarter for garbage,
// and a fixed amount for everything but keys. A container needs 40 MiB more: for the binary's code, and for what a
// flood allocates during one collection.
func limitMemory(keys int64, log *slog.Logger) {
	if keys == 0 || os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	limit := keys + keys/4 + 110<<20
	debug.SetMemoryLimit(limit)
	log.Info("the garbage collector has a soft limit derived from max_memory; set GOMEMLIMIT to override it",
		"max_memory", keys, "soft_limit", limit)
}

// paceCollector lowers GOGC while the node holds many keys, until ctx ends. It does nothing if the environment sets
// GOGC. By default the heap doubles between collections. Records have no pointers, so more collections cost little.
func paceCollector(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/total:bytes"}}
	last := 100
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
		}
		metrics.Read(heap)
		live := heap[0].Value.Uint64()
		scanned := heap[1].Value.Uint64()
		if percent := gcPercent(live, scanned); percent != last {
			debug.SetGCPercent(percent)
			last = percent
		}
	}
}

// gcPercent allows as much garbage as the collector has to scan, and 8 MiB more. It goes in steps from 20 to 100.
func gcPercent(live, scanned uint64) int {
	garbage := scanned + 8<<20
	tenths := 10 * garbage / max(1, live)
	return 10 * int(min(10, max(2, tenths)))
}
