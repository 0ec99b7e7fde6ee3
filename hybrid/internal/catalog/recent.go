package catalog

import (
	"runtime"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/internal/lib/budget"
	"github.com/jatah-io/jatah/internal/lib/lazymap"
)

const (
	// MaxRecent bounds the entries of an Inline.
	MaxRecent = 10_000
	// maxQuotas bounds the entries of a Quotas. They then take about a quarter of a node's default memory.
	maxQuotas = 40_000
	// SweepInterval is the time between two sweeps of those caches.
	SweepInterval = 30 * time.Second

	variantSize = 2048 // an estimate of the bytes of a variant with its handles
)

// Recent keeps a variant alive until it has been idle from one sweep to the next.
type Recent struct {
	Variant *Variant
	bytes   int64 // its part of recentSet.bytes
	idle    atomic.Bool
}

// Use returns the variant, and protects it from the next sweep.
func (r *Recent) Use() *Variant {
	if r.idle.Load() { // a store on every request would make cores contend for the cache line
		r.idle.Store(false)
	}
	return r.Variant
}

// recentSet holds the variants that requests have used recently. The caller serializes addRecent and sweepRecent.
// Those two are functions and not methods, because a method would be compiled again, with the whole map, in each
// package that uses a node: see package lazymap.
type recentSet[K comparable] struct {
	entries lazymap.Map[K, *Recent]
	count   atomic.Int64
	bytes   atomic.Int64 // an upper bound on the memory that the entries keep alive
}

// fits reports whether there is capacity for another entry, given the bounds on the entries and on their bytes.
func (s *recentSet[K]) fits(size, entries, bytes int64) bool {
	return s.count.Load() < entries && s.bytes.Load()+size <= bytes
}

// addRecent stores an entry for a key that has none.
func addRecent[K comparable](s *recentSet[K], key K, v *Variant, size int64) {
	lazymap.Store(&s.entries, key, &Recent{Variant: v, bytes: size})
	s.count.Add(1)
	s.bytes.Add(size)
}

// sweepRecent evicts the entries that have been idle since the previous sweep.
func sweepRecent[K comparable](s *recentSet[K]) {
	for key, r := range lazymap.All(&s.entries) {
		if wasIdle := r.idle.Swap(true); wasIdle {
			lazymap.Delete(&s.entries, key)
			s.count.Add(-1)
			s.bytes.Add(-r.bytes)
		}
	}
}

// countIn adds a variant to the budget, once. A permit may keep the variant long after its last request, so it counts
// until it is garbage collected.
func (v *Variant) countIn(b *budget.Budget, size int64) {
	if !v.counted.Swap(true) {
		b.Add(budget.Definitions, size)
		runtime.AddCleanup(v, func(b *budget.Budget) { b.Add(budget.Definitions, -size) }, b)
	}
}
