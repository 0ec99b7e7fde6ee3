package report

import (
	"math/bits"
	"time"
)

const (
	fineBits = 6 // so a bucket is at most 1/64 wide of what it holds
	fine     = 1 << fineBits
)

// Histogram counts durations in fixed memory, to within 1.6 %. The zero value is empty. It is not safe for concurrent
// use: give each goroutine its own, and Merge them.
type Histogram struct {
	counts [(64 - fineBits) * fine]uint64
	n      uint64
	max    time.Duration
}

// Add counts one duration. A negative duration counts as 0.
func (h *Histogram) Add(d time.Duration) {
	d = max(d, 0)
	h.counts[bucketOf(uint64(d))]++
	h.n++
	h.max = max(h.max, d)
}

// Merge adds what o has counted.
func (h *Histogram) Merge(o *Histogram) {
	for i, n := range &o.counts {
		h.counts[i] += n
	}
	h.n += o.n
	h.max = max(h.max, o.max)
}

// Count is how many durations were added.
func (h *Histogram) Count() uint64 { return h.n }

// Max returns the exact longest duration, or 0 for an empty histogram.
func (h *Histogram) Max() time.Duration { return h.max }

// Quantile returns the q-quantile, rounded up to the end of its bucket. Quantile(0.99) is the 99th percentile. An empty
// histogram returns 0.
func (h *Histogram) Quantile(q float64) time.Duration {
	if h.n == 0 {
		return 0
	}
	want := min(uint64(q*float64(h.n)), h.n-1) // as many are below
	for i, n := range &h.counts {
		if want < n {
			return min(endOf(i), h.max)
		}
		want -= n
	}
	return h.max
}

// bucketOf: the first 2*fine durations have a bucket each; beyond that each power of two has fine buckets.
func bucketOf(v uint64) int {
	shift := max(bits.Len64(v)-fineBits-1, 0)
	return shift<<fineBits + int(v>>shift)
}

// endOf is the greatest value of a bucket.
func endOf(i int) time.Duration {
	shift := max(i>>fineBits-1, 0)
	return time.Duration(uint64(i-shift<<fineBits+1)<<shift - 1)
}
