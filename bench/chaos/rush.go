package chaos

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/client"
)

// rushRate has standing credit in up to 21 nodes. Hardly a token refills in a user's life, so the judge sees each one.
var rushRate = bucket.Per(40, 5*time.Minute)

func rushLimit() client.Limit { return client.Limit{Name: "rush", Rate: rushRate.String()} }

// rush plays a user who goes from idle to the whole limit within one tick, at all nodes at once. That is the worst case
// for standing credit. The first wave must pass. The second wave follows at once, and must not pass.
func (r *run) rush(ctx context.Context, number int) {
	u := newUser(rushLimit(), rushRate, fmt.Sprintf("u%d", number), len(r.c.nodes), r.load.now())
	r.wave(ctx, u)
	r.wave(ctx, u)
	r.tally.add(u)
}

// wave asks for the whole limit. Each node that is ready gets its part in one batch.
func (r *run) wave(ctx context.Context, u *user) {
	ready := r.readyNodes()
	calls := make([]call, len(ready))
	results := make([][]client.Result, len(ready))
	var asking sync.WaitGroup
	for i, n := range ready {
		part := (int(rushRate.Count) + i) / len(ready) // the parts add up to the limit
		for range part {
			u.send(time.Now().UnixNano())
		}
		asking.Go(func() {
			calls[i] = call{span{from: r.load.now()}, n, n.troubled.Load() > 0}
			results[i] = n.ask.Batch(ctx, slices.Repeat([]client.Request{u.request}, part))
			calls[i].to = r.load.now()
		})
	}
	asking.Wait()
	for i, c := range calls {
		for _, result := range results[i] {
			u.shares[c.node.index].known = 0 // the node may have heard that the others took the rest
			r.record(ctx, u, c, result.Decision, result.Err)
		}
	}
}
