package clustertest

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bucket"
)

// For rules other than a token bucket, the checker is one bucket.State that is charged with all allowed requests.
// Package bucket tests the arithmetic of that state.

// ruleOf is a limit's rule for the checker; nil: one token bucket.
func ruleOf(t *testing.T, l jatah.Limit) *bucket.Rule {
	t.Helper()
	if (l.Algorithm == "" || l.Algorithm == jatah.TokenBucket) && len(l.Rates) == 0 {
		return nil
	}
	rates := l.Rates
	if len(rates) == 0 {
		rates = []jatah.Rate{l.Rate}
	}
	a, err := bucket.Compile(bucket.Spec{Algorithm: l.Algorithm, Rates: rates, Burst: l.Burst, Calendar: l.Calendar,
		Timezone: l.Timezone, Queue: l.Queue,
		MaxWait: l.MaxWait, BurstRate: l.BurstRate, BurstThreshold: l.BurstThreshold, BurstTime: l.BurstTime,
		MaxLog: l.MaxLog})
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// perSecond returns the long-run rate of a limit.
func perSecond(l jatah.Limit) float64 {
	rates := l.Rates
	if len(rates) == 0 {
		rates = []jatah.Rate{l.Rate}
	}
	least := float64(rates[0].Count) / rates[0].Per.Seconds()
	for _, r := range rates[1:] {
		least = min(least, float64(r.Count)/r.Per.Seconds())
	}
	return least
}

// Many requests for a queue in one call depart one after the other, in their order.
func TestBatchThroughQueueDepartsInOrder(t *testing.T) {
	limit := jatah.Limit{Name: "api", Algorithm: jatah.LeakyBucket, Rate: jatah.PerSecond(50), Queue: 25}
	inBubble(t, 1, limit, 1, func(b *bubble) {
		b.start(3)
		for _, h := range b.hosts {
			var reqs []jatah.Request
			for range 40 {
				reqs = append(reqs, jatah.Request{Limiter: limiterAt(h.node(), "api"), Key: "batch" + h.name, Cost: 1})
			}
			begin := time.Now()
			for i, d := range h.node().Batch(b.t.Context(), reqs) {
				turn := time.Duration(i) * 20 * time.Millisecond // counted from the first decision
				switch {
				case d.Err != nil || d.OK != (i < 26):
					t.Errorf("%s: request %d of 40 through a queue of 25 and one that departs: %+v", h.name, i, d)
				case d.OK && (d.Delay < turn-time.Since(begin) || d.Delay > turn):
					t.Errorf("%s: request %d departs after %v", h.name, i, d.Delay)
				case !d.OK && (d.RetryAfter <= 0 || d.RetryAfter > 40*20*time.Millisecond):
					t.Errorf("%s: request %d: %+v", h.name, i, d)
				}
			}
		}
	})
}
