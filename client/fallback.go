package client

import (
	"fmt"
	"math"
	"sync"
	"time"
)

// A Fallback says what the middleware does with a request during an outage. The zero value responds with 503.
//
// An outage means that the take failed, and that no node has answered any call of the Client for a whole
// Config.Timeout, other than with "not ready". A flood is therefore no outage while any node still answers some calls.
// One that silences every node is, so prefer a [LocalLimit] to [FallbackAllow]. A take that finds the client's queue
// full, or no file descriptor for a connection, always gets 503.
//
// A request that comes within a Config.Timeout of such a failure probes the nodes. While it waits, the others get the
// Fallback at once. Any answer ends the outage.
type Fallback struct {
	serves   bool
	interval time.Duration // between the tokens of a local limit; 0 for none
	burst    int64
}

// FallbackAllow serves all requests during an outage.
var FallbackAllow = Fallback{serves: true}

// LocalLimit gives each key a token bucket in this process during an outage. It holds burst tokens and gains
// perSecond a second. A request spends its [MiddlewareConfig.Cost], or 1 without that function, and gets 429 if the
// tokens are missing. It spends at most burst, or it could never pass. The nodes never learn of this usage.
//
// A middleware keeps at most 10,000 buckets. Beyond that it evicts those that are nearly full, so a flood of new keys
// does not refill an empty one. LocalLimit panics unless both numbers are positive and a bucket refills in 100 years.
func LocalLimit(perSecond float64, burst int64) Fallback {
	const century = 100 * 365 * 24 * time.Hour
	interval := max(1, math.Ceil(float64(time.Second)/perSecond))
	valid := perSecond > 0 && burst > 0 && interval*float64(burst) <= float64(century)
	if !valid {
		panic(fmt.Sprintf("client: LocalLimit(%v, %d) needs a positive rate and burst that refill in 100 years, "+
			"as in LocalLimit(10, 20)", perSecond, burst))
	}
	return Fallback{serves: true, interval: time.Duration(interval), burst: burst}
}

// localBuckets holds a token bucket for each key. It is safe for concurrent use.
type localBuckets struct {
	interval time.Duration // between two tokens
	burst    int64

	mu      sync.Mutex
	buckets table[struct{}] // an entry expires when its bucket is full again
}

// take spends the cost, but at most the burst, and returns 0. Or it returns the time until the key has the tokens.
func (b *localBuckets) take(key Key, cost int64) time.Duration {
	refill := time.Duration(min(cost, b.burst)) * b.interval
	id, now := tableKeyOf(newObject("", key)), time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	fullAt := now.Add(refill)
	if e, ok := b.buckets.get(id, now); ok {
		fullAt = e.expires.Add(refill)
	}
	if wait := fullAt.Sub(now) - time.Duration(b.burst)*b.interval; wait > 0 {
		return wait
	}
	b.buckets.put(id, struct{}{}, fullAt)
	return 0
}
