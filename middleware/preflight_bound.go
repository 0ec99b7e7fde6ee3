package middleware

import (
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"
)

// The limit for the preflights of one address that rules skip. It also bounds the preflights that cost no tokens.
const (
	preflightBurst    = 100
	preflightInterval = int64(time.Second / 50)
)

// preflightCells is the size of the table. It takes 128 KiB, and admits 400,000 preflights per second in all.
const preflightCells = 1 << 14

// preflightBuckets holds a token bucket for each address, in fixed memory that is separate from the node's keys.
// The zero value is ready to use.
//
// It is a count-min sketch with conservative update. A secret hash maps an address to two cells, and the cell with more
// tokens counts. So a flood of addresses refills nobody, and affects another address only if it empties both its cells.
type preflightBuckets struct {
	mu     sync.Mutex
	seed   maphash.Seed
	fullAt []int64 // when each cell has refilled; nil until the first preflight

	counters [256]preflightCounter
}

// take spends a token of the address and returns 0, or returns the time until there is one. now is in nanoseconds.
func (b *preflightBuckets) take(address string, now int64) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.fullAt == nil {
		b.seed, b.fullAt = maphash.MakeSeed(), make([]int64, preflightCells)
	}
	hash := maphash.String(b.seed, address)
	first, second := &b.fullAt[hash%preflightCells], &b.fullAt[(hash>>32)%preflightCells]
	fullAt := max(now, min(*first, *second)) + preflightInterval
	if wait := fullAt - now - preflightBurst*preflightInterval; wait > 0 {
		return time.Duration(wait)
	}
	*first, *second = max(*first, fullAt), max(*second, fullAt)
	return 0
}

// preflightCounter counts the preflights of some addresses, to tell whether two were in flight at the same time.
type preflightCounter struct{ begun, ended atomic.Uint32 }

// counter returns the counter of an address for which take has been called.
func (b *preflightBuckets) counter(address string) *preflightCounter {
	return &b.counters[maphash.String(b.seed, address)%uint64(len(b.counters))]
}
