package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/jatah-io/jatah/client"
)

// The limits of a walk.
const (
	keptLimit  = "kept"  // a daily limit: its keys stay in memory
	keptRate   = 20      // a day, in version 0
	keptDays   = 30      // the period of that rate, because only a count above 500 reaches the board
	keptBurst  = 200     // a key reaches the board with 1% of this, so all do within the warm-up
	shortLimit = "short" // its keys refill, and must then be forgotten
)

// walkLimits returns the limits as lines of the file. Each version has higher rates than the last.
func walkLimits(version int) []string {
	return []string{
		fmt.Sprintf("{name: %s, rate: %d/%dd, burst: %d}", keptLimit, keptDays*(keptRate+version), keptDays, keptBurst),
		fmt.Sprintf("{name: %s, rate: %s}", shortLimit, shortRate(version)),
	}
}

func shortRate(version int) string { return fmt.Sprintf("%d/min", 100+version) }

// walk takes from one key after the other, round after round, so that all stay in memory.
// It also plays one-time visitors, regular users and abusers.
// Only the goroutine of run may use took while run lasts.
type walk struct {
	load  *load
	nodes func() []*node // those that are ready
	took  []uint16       // tokens of each key that were certainly admitted
	once  int            // visitors so far
}

// The takes of one batch.
const (
	walkBatch = 100 // from keys that stay
	visitors  = 50  // from new keys
	regulars  = 25  // from among regularKeys
	abusers   = 3   // from the same keys each time, under both limits

	regularKeys = 200
)

// run visits the given number of keys a second until ctx ends.
func (w *walk) run(ctx context.Context, perSecond float64) {
	due := time.Now()
	for ctx.Err() == nil {
		for first := 0; first < len(w.took) && ctx.Err() == nil; first += walkBatch {
			n := min(walkBatch, len(w.took)-first)
			w.batch(ctx, first, n)
			gap := time.Duration(float64(n) / perSecond * float64(time.Second))
			due = due.Add(gap)
			if time.Since(due) > time.Second { // what could not be sent is not made up for
				due = time.Now()
			}
			pause(ctx, time.Until(due))
		}
	}
}

func walkKey(i int) client.Key { return client.Key{fmt.Sprintf("user-%08d", i)} }

// batch takes from count persistent keys, and for the other users. Like a load balancer, it picks any ready node.
func (w *walk) batch(ctx context.Context, first, count int) {
	ready := w.nodes()
	if len(ready) == 0 {
		return
	}
	n := ready[rand.IntN(len(ready))]
	var requests []client.Request
	var limits []string // of the requests
	add := func(limit string, key client.Key) {
		requests = append(requests, client.Request{Limiter: n.client.Limiter(limit), Key: key, Cost: 1})
		limits = append(limits, limit)
	}
	for i := range count {
		add(keptLimit, walkKey(first+i))
	}
	for range visitors {
		add(shortLimit, client.Key{fmt.Sprint("visitor-", w.once)})
		w.once++
	}
	for range regulars {
		add(shortLimit, walkKey(rand.IntN(regularKeys)))
	}
	for i := range abusers {
		key := client.Key{fmt.Sprint("abuser-", i)}
		add(keptLimit, key)
		add(shortLimit, key)
	}
	for i, r := range n.client.Batch(ctx, requests) {
		w.load.denied.note(limits[i], requests[i].Key, r)
		switch {
		case r.Err != nil:
			w.load.failed(ctx, n, false, r.Err)
		case r.OK && i < count:
			w.took[first+i]++
		}
	}
	w.load.decisions.Add(int64(len(requests)))
}
