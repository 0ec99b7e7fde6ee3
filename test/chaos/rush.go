package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/spec"
)

// rushRate has an allowance on up to 21 nodes. It barely refills during a user's life, so the checker sees every token.
var rushRate = bucket.Per(40, 5*time.Minute)

// smallRate has an allowance for only one node, except in mode hybrid.
var smallRate = bucket.Per(3, 5*time.Minute)

func rushLimits() []client.Limit {
	return []client.Limit{
		{Name: "rush", Rate: rushRate.String()}, {Name: "rush-small", Rate: smallRate.String(), Mode: "hybrid"},
	}
}

// excess returns what mode hybrid may add to the user's bound: [hybrid.Excess], and one token for each failed node.
func (u *user) excess(events []event, nodes int) (tokens float64) {
	if !u.hybrid {
		return 0
	}
	members := nodes
	for _, e := range events {
		if u.meets(e.from, e.to) {
			tokens += float64(e.unresponsive(nodes))
			members = nodes + 1 // the guest
		}
	}
	s := spec.Spec{Name: u.request.Limit, Mode: spec.Hybrid, Rate: smallRate}
	return tokens + float64(hybrid.Excess(s, members, 1))
}

// rush simulates a user who goes from idle to the whole limit within one tick, at all nodes at once, which is the worst
// case for allowances. The first wave must be admitted, and the second, which follows immediately, must be denied.
func (r *run) rush(ctx context.Context, l client.Limit, rate bucket.Rate, number int) {
	u := newUser(l, rate, fmt.Sprintf("u%d", number), len(r.c.nodes), r.load.now())
	r.wave(ctx, u)
	r.wave(ctx, u)
	r.tally.add(u)
}

// wave requests the whole limit. Each node that is ready gets its part in one batch.
func (r *run) wave(ctx context.Context, u *user) {
	ready := r.readyNodes()
	calls := make([]call, len(ready))
	results := make([][]client.Decision, len(ready))
	var wg sync.WaitGroup
	for i, n := range ready {
		part := max(1, (int(u.burst())+i)/len(ready)) // the parts add up to the limit, unless it is tiny
		for range part {
			u.send(time.Now().UnixNano())
		}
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
			u.shares[c.node.index].known = 0 // the node may have heard that the others took the rest
			r.record(ctx, u, c, result)
		}
	}
}
