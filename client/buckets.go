package client

import (
	"slices"
	"sync"
	"time"

	"github.com/jatah-io/jatah/internal/lib/clock"
)

// maxRefill bounds waits and refills, so that the sum of two cannot overflow. No token bucket takes longer to fill.
const maxRefill = 100 * 365 * 24 * time.Hour

// A tokenBucket is the size and the rate of a bucket, without its state.
type tokenBucket struct {
	Burst     int64   `json:"burst"`
	PerSecond float64 `json:"per_second"`
}

// refill returns the time in which the bucket gains that many tokens.
func (b tokenBucket) refill(tokens int64) time.Duration {
	seconds := float64(max(0, tokens)) / b.PerSecond
	return time.Duration(min(seconds, maxRefill.Seconds()) * float64(time.Second))
}

// localBuckets holds the state of token buckets for each key. It evicts keys that are nearly full, so a flood of new
// keys does not refill an empty one. The zero value is ready to use. It is safe for concurrent use.
type localBuckets struct {
	mu     sync.Mutex
	fullAt table[[]time.Time] // for each of a key's buckets
}

// A drained is a bucket that a node's denial has shown to be empty. The zero value drains nothing.
type drained struct {
	index  int // if the key has fewer buckets under another plan, the last one is meant
	fullAt time.Time
}

// take spends the cost in all buckets and returns 0. Or it spends nothing, and returns the time until the key has the
// tokens, or Never. The drained bucket is not full before its time.
func (b *localBuckets) take(
	c *clock.Clock, key tableKey, buckets []tokenBucket, cost int64, empty drained,
) time.Duration {
	if cost == 0 {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	before, _ := b.fullAt.last(key)
	fullAt := make([]time.Time, max(len(before), len(buckets)))
	copy(fullAt, before)
	if i := min(empty.index, len(buckets)-1); fullAt[i].Before(empty.fullAt) {
		fullAt[i] = empty.fullAt
	}
	var wait time.Duration
	now := c.Now()
	for i, bucket := range buckets {
		if cost > bucket.Burst {
			return Never
		}
		untilFull := min(max(0, fullAt[i].Sub(now)), Never-maxRefill) + bucket.refill(cost)
		fullAt[i] = now.Add(untilFull)
		wait = max(wait, untilFull-bucket.refill(bucket.Burst))
	}
	if wait >= time.Microsecond { // less is a rounding error
		return wait
	}
	b.fullAt.put(key, fullAt, slices.MaxFunc(fullAt, time.Time.Compare))
	return 0
}
