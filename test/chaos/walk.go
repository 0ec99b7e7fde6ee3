package main

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/client"
)

// walk takes from one key after the other, round after round, so that all stay in memory.
// It also takes from new keys, which never come again.
// Only the goroutine of run may use took while run lasts.
type walk struct {
	load   *load
	nodes  []*node
	took   []uint16 // tokens of each key that were certainly admitted
	passes atomic.Int64
	walked atomic.Int64 // takes in all; any len(took) of them in a row are of all keys
	once   int          // new keys so far

	hurries atomic.Bool // run is twice as fast
}

// A request has walkBatch takes from keys that stay, and onceBatch takes from new keys.
const (
	walkBatch = 400
	onceBatch = 100
)

// run visits the given number of keys a second until ctx ends.
func (w *walk) run(ctx context.Context, perSecond float64) {
	due := time.Now()
	for ctx.Err() == nil {
		for first := 0; first < len(w.took) && ctx.Err() == nil; first += walkBatch {
			n := min(walkBatch, len(w.took)-first)
			w.batch(ctx, first, n)
			w.walked.Add(int64(n))
			gap := time.Duration(float64(n) / perSecond * float64(time.Second))
			if w.hurries.Load() {
				gap /= 2
			}
			due = due.Add(gap)
			if time.Since(due) > time.Second { // what could not be sent is not made up for
				due = time.Now()
			}
			pause(ctx, time.Until(due))
		}
		w.passes.Add(1)
	}
}

func walkKey(i int) client.Key { return client.Key{fmt.Sprintf("user-%08d", i)} }

// batch takes from count persistent keys and from some new ones. It always uses the same node for the same keys, and
// skips them while that node is down.
func (w *walk) batch(ctx context.Context, first, count int) {
	n := w.nodes[first/walkBatch%len(w.nodes)]
	if n.running() == nil || n.troubled.Load() > 0 {
		return
	}
	kept, once := n.client.Limiter(keptLimit), n.client.Limiter(onceLimit)
	requests := make([]client.Request, 0, count+onceBatch)
	for i := range count {
		requests = append(requests, client.Request{Limiter: kept, Key: walkKey(first + i), Cost: 1})
	}
	for range onceBatch {
		requests = append(requests, client.Request{Limiter: once, Key: walkKey(w.once), Cost: 1})
		w.once++
	}
	for i, r := range n.client.Batch(ctx, requests) {
		switch {
		case r.Err != nil:
			w.load.failed(ctx, n, false, r.Err)
		case r.OK && i < count:
			w.took[first+i]++
		}
	}
	w.load.decisions.Add(int64(len(requests)))
}
