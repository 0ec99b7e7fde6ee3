package main

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/test/kit/expect"
)

// A daily quota of 1000 has a pool of 250. In each case, the checker accepts so many requests, and not one more.
func TestTheBoundOfModeHybrid(t *testing.T) {
	for _, c := range []struct {
		name, mode string
		event      event
		stalls     []span
		cost       int64
		requests   int
	}{
		{"the pool covers the cost", "hybrid", event{kind: Rolling}, nil, 50, 20},
		{"four nodes exceed the pool", "hybrid", event{kind: Rolling}, nil, 125, 10},
		{"the cost needs the owner", "hybrid", event{kind: Rolling}, nil, 200, 5},
		{"a node joins", "hybrid", event{kind: Join, nodes: []int{5}}, nil, 125, 11},
		{"two instances crash", "hybrid", event{kind: Preempt, nodes: []int{3, 4}}, nil, 125, 12},
		{"a node misses a recall", "hybrid", event{kind: Rolling}, []span{{}}, 125, 11},
		{"mode strict has no allowance", "strict", event{kind: Rolling}, []span{{}}, 125, 8},
		{"mode auto is exact without a fault", "", event{kind: Rolling}, nil, 2, quota / 2},
		{"two instances crash in mode auto", "", event{kind: Preempt, nodes: []int{3, 4}}, nil, 2, (quota + 2*62) / 2},
	} {
		for extra := range 2 {
			r := runWith(c.stalls)
			r.steps = []done{{event: c.event}}
			u, now := newUser(client.Limit{Mode: c.mode}, bucket.Per(quota, day), "u", 5, 0), time.Now().UnixNano()
			u.request.Cost = c.cost
			for range c.requests + extra {
				u.send(now)
				u.answered(now, answer{Decision: client.Decision{OK: true, Cost: c.cost, Source: "local"}}, 0)
			}
			r.tally.add(u)
			r.neverTooMuch()
			expect.Equal(t, c.name+": violations", len(r.broken), extra)
		}
	}
}
