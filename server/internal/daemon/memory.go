package daemon

import (
	"context"
	"log/slog"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/jatah-io/jatah/internal/lib/budget"
)

// tuneCollector fits the garbage collector to the memory for keys, until ctx ends. Call it before the node starts,
// because a restore makes garbage too. It leaves alone what the environment sets with GOMEMLIMIT or GOGC.
//
// It lowers GOGC while the node holds many keys. By default the heap doubles between collections, and records have no
// pointers, so more collections cost little. It raises GOGC while the heap is small, because a heap of 3 MiB would
// otherwise be scanned after every 3 MiB of garbage.
func tuneCollector(ctx context.Context, keys *budget.Budget, log *slog.Logger) {
	setsLimit, setsPercent := os.Getenv("GOMEMLIMIT") == "", os.Getenv("GOGC") == ""
	lastLimit := softLimit(keys.MaxBytes(), 0) // setting the limit or the percentage stops the world
	if setsLimit {
		debug.SetMemoryLimit(lastLimit)
		log.Info("the garbage collector has a soft limit derived from max_memory; set GOMEMLIMIT to override it",
			"max_memory", keys.MaxBytes(), "soft_limit", lastLimit)
	}
	lastPercent := gcPercent(0, 0)
	if setsPercent {
		debug.SetGCPercent(lastPercent)
	}
	go func() {
		heap := []metrics.Sample{
			{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/total:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
		for {
			var collected <-chan struct{}
			if setsPercent && lastPercent > 100 { // a restore or a flood outgrows a small heap in less than a second
				collected = nextCollection()
			}
			select {
			case <-ctx.Done():
				return
			case <-collected:
			case <-time.After(time.Second):
			}
			metrics.Read(heap)
			live, scanned, stacks := heap[0].Value.Uint64(), heap[1].Value.Uint64(), heap[2].Value.Uint64()
			if limit := softLimit(keys.MaxBytes(), int64(live+stacks)); setsLimit && limit != lastLimit {
				debug.SetMemoryLimit(limit)
				lastLimit = limit
			}
			if percent := gcPercent(live, scanned); setsPercent && percent != lastPercent {
				debug.SetGCPercent(percent)
				lastPercent = percent
			}
		}
	}()
}

// nextCollection returns a channel that is closed after the next garbage collection.
func nextCollection() <-chan struct{} {
	done := make(chan struct{})
	// The runtime may batch tiny objects that have no pointers, and then never runs their cleanups.
	runtime.AddCleanup(new(*int), func(done chan struct{}) { close(done) }, done)
	return done
}

// softLimit returns Go's soft memory limit for a bound on the bytes of keys. It adds a quarter, for garbage or for the
// partitions of a failed node, and a fixed amount for everything but keys. A container needs 40 MiB more: for the
// binary's code, and for what a flood allocates during one collection.
//
// More may be in use, as when a state file is beyond the default bound. The limit then stays above that, because the
// collector would otherwise take half of the CPU, and free nothing. A small heap gets less room, or a flood that stays
// within its budgets would lift the limit out of the container.
func softLimit(keys, inUse int64) int64 { return max(keys+keys/4+110<<20, inUse+min(inUse/4, 64<<20)) }

// gcPercent allows as much garbage as the collector has to scan, and 8 MiB more. It goes in steps of 10 from 20 to
// 100, and then in steps of 100 to 400. It goes no higher, because Go's smallest heap is 4 MiB for each 100.
func gcPercent(live, scanned uint64) int {
	garbage := scanned + 8<<20
	tenths := 10 * garbage / max(1, live)
	if tenths >= 20 {
		return 100 * int(min(4, tenths/10))
	}
	return 10 * int(min(10, max(2, tenths)))
}
