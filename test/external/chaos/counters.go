package main

import (
	"context"
	"fmt"
	"sync"

	"github.com/jatah-io/jatah/client"
)

// counterQuota is more than any run uses, so a counter is never denied.
const counterQuota = 100_000_000

// counterLimit never refills during a run, and only owners decide it. So each response shows the key's exact usage.
func counterLimit() client.Limit {
	return client.Limit{
		Name: "counter", Rate: fmt.Sprintf("%d/30d", counterQuota),
		Algorithm: "anchored_window", Mode: "strict", Fallback: "deny",
	}
}

// increment is a take of one token from a counter.
type increment struct {
	span
	value  int64 // the usage of the key after the take
	failed bool  // the take was not admitted, though the owner may have counted it
}

// counter is a key with a single caller that uses all nodes in turn, so each response follows from the last.
//
// Users come and go within seconds, and show a wrong usage only when they reach their limit. A counter lives through
// every fault of the run, and shows each token that is lost or counted twice.
type counter struct {
	key   string
	calls []increment
}

// count increases the counters until ctx ends. There are several, so that most faults hit the owner of one.
func (r *run) count(ctx context.Context) {
	var callers sync.WaitGroup
	for i := range 4 {
		c := &counter{key: fmt.Sprint("counter-", i)}
		r.counters = append(r.counters, c)
		callers.Go(func() { r.increase(ctx, c, i) })
	}
	callers.Wait()
}

func (r *run) increase(ctx context.Context, c *counter, turn int) {
	limit := counterLimit().Name
	for ; ctx.Err() == nil; pause(ctx, chaosPace) {
		ready := r.readyNodes()
		if len(ready) == 0 || r.blackout.Load() {
			continue
		}
		turn++
		n := ready[turn%len(ready)]
		sent := r.load.now()
		d := n.client.Limiter(limit).Take(context.WithoutCancel(ctx), client.Key{c.key}, 1)
		c.calls = append(c.calls, increment{span{sent, r.load.now()}, counterQuota - d.Remaining, d.Err != nil || !d.OK})
	}
}
