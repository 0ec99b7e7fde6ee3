package catalog

import (
	"runtime"
	"sync"
	"weak"

	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/internal/lib/budget"
	"github.com/jatah-io/jatah/internal/lib/lazymap"
)

// Quotas caches the variants of per-request quotas. A quota for which it has no capacity still works, but is
// [Variant.Uncached]. No entry is evicted for a new one, so a caller who invents quotas cannot displace those in use.
// Set Budget before use.
type Quotas struct {
	Budget *budget.Budget

	mu     sync.Mutex // serializes changes to recent
	recent recentSet[quotaKey]
}

type quotaKey struct {
	limit uint64 // a serial number; a pointer would make lookups allocate
	quota quota.ID
}

// size estimates the memory of the key's variant.
func (k *quotaKey) size() int64 {
	const inVariantSet = 512
	return int64(variantSize + inVariantSet + 32*(len(k.quota.Plan)+len(k.quota.Rates)))
}

// Recent returns the entry for a quota of the limit with a serial number, or nil. It takes no lock.
// For the directive, see [Inline.Recent].
//
//go:noinline
func (c *Quotas) Recent(limit uint64, q quota.ID) *Recent {
	r, _ := lazymap.Load(&c.recent.entries, quotaKey{limit, q})
	return r
}

// Keep caches a variant of the limit with a serial number, if there is capacity. It takes no lock if there is none.
func (c *Quotas) Keep(limit uint64, v *Variant) {
	key := quotaKey{limit, *v.quota}
	size := key.size()
	if c.recent.fits(size, maxQuotas, c.Budget.ForQuotas()) && c.add(key, v, size) {
		v.countIn(c.Budget, size)
		v.uncached.Store(false)
		return
	}
	// A variant that was evicted while something refers to it is in the budget already, and keeps its escrow.
	if !v.counted.Load() && !v.uncached.Swap(true) {
		countIfKept(c.Budget, v, size)
	}
}

// add reports whether the cache has the key afterwards.
func (c *Quotas) add(key quotaKey, v *Variant, size int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.Recent(key.limit, key.quota) != nil {
		return true
	}
	fits := c.recent.fits(size, maxQuotas, c.Budget.ForQuotas())
	if fits {
		addRecent(&c.recent, key, v, size)
	}
	return fits
}

// countIfKept adds a variant to the budget if it survives the next garbage collection, for example because a permit or
// a backlog refers to it. If garbage counted too, a flood of quotas would fill the budget between two collections, and
// new keys would not fit.
func countIfKept(b *budget.Budget, v *Variant, size int64) {
	garbage := new(*byte) // it holds a pointer, so the runtime does not merge it with a live object
	runtime.AddCleanup(garbage, func(p weak.Pointer[Variant]) {
		if kept := p.Value(); kept != nil {
			kept.countIn(b, size)
		}
	}, weak.Make(v))
}

// Empty reports whether a sweep would have nothing to evict.
func (c *Quotas) Empty() bool { return c.recent.count.Load() == 0 }

// Sweep evicts the entries that have been idle since the previous sweep.
func (c *Quotas) Sweep() {
	c.mu.Lock()
	defer c.mu.Unlock()
	sweepRecent(&c.recent)
}
