package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/client"
)

// rushRate has an allowance on up to 21 nodes. It barely refills during a user's life, so the checker sees every token.
var rushRate = bucket.Per(40, 5*time.Minute)

// smallRate has an allowance for only one node, except in mode hybrid.
var smallRate = bucket.Per(3, 5*time.Minute)

// rushCosts are the costs of rushes on dailyHybrid. On five nodes, the pool covers the first, the next two may
// exceed the limit, and the last needs the owner.
var rushCosts = []int64{50, 100, 125, 200}

// rushLimits returns a pair of limits for each fallback that admits.
func rushLimits() []client.Limit {
	return []client.Limit{
		{Name: "rush-local", Rate: rushRate.String()},
		{Name: "rush-small-local", Rate: smallRate.String(), Mode: "hybrid"},
		{Name: "rush-share", Rate: rushRate.String(), Fallback: "share"},
		{Name: "rush-small-share", Rate: smallRate.String(), Mode: "hybrid", Fallback: "share"},
	}
}

// rush simulates a user who goes from idle to the whole limit within one tick, at all nodes at once, which is the worst
// case for allowances. The first wave must be admitted, and the second, which follows immediately, must be denied.
func (r *run) rush(ctx context.Context, l client.Limit, rate bucket.Rate, cost int64, number int) {
	u := newUser(l, rate, fmt.Sprintf("rush%d", number))
	u.request.Cost = cost
	r.wave(ctx, u)
	r.wave(ctx, u)
	r.tally.add(u)
}

// wave requests the whole limit. Each node that is ready gets its part in one batch.
func (r *run) wave(ctx context.Context, u *user) {
	ready := r.readyNodes()
	calls := make([]call, len(ready))
	results := make([][]client.Decision, len(ready))
	requests := int(u.least.Limit() / u.request.Cost)
	var wg sync.WaitGroup
	for i, n := range ready {
		part := max(1, (requests+i)/len(ready)) // the parts add up to the limit, unless it is tiny
		wg.Go(func() {
			calls[i] = call{span{from: r.load.now()}, n, n.troubled.Load() > 0}
			take := client.Request{Limiter: u.request.limiter(n), Key: u.request.Key, Cost: u.request.Cost}
			results[i] = n.client.Batch(ctx, slices.Repeat([]client.Request{take}, part))
			calls[i].to = r.load.now()
		})
	}
	wg.Wait()
	for i, c := range calls {
		for _, result := range results[i] {
			r.record(ctx, u, c, result)
		}
	}
}
