package catalog

import (
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/lazymap"
)

const (
	// MaxInline bounds the entries of an Inline.
	MaxInline = 10_000
	// SweepInterval is the time between two sweeps of an Inline, in nanoseconds.
	SweepInterval = int64(30 * time.Second)
)

// Inline caches the limits and the quotas that arrive with requests. Evicting one loses no usage, because every record
// carries its own rule. Set the exported fields before use.
type Inline struct {
	Budget  *budget.Budget
	Logger  *slog.Logger
	ErrFull error // returned by Keep

	// recent is indexed by what the request wrote. Equivalent texts lead to the same variant.
	recent lazymap.Map[Key, *Recent]
	// alive is indexed by canonical key. An evicted variant stays here while a caller, a grant, the backlog or a
	// permit refers to it.
	alive lazymap.Map[Key, weak.Pointer[Variant]]

	mu      sync.Mutex // serializes changes to the maps, and guards the next two fields
	bytes   int64      // an upper bound on the memory that recent keeps alive
	warned  bool       // a rejection was logged since the last sweep
	sweptAt int64      // only the caller of Sweep uses it
}

// Key identifies an inline limit by its Text, or a per-request quota by its Limit and Quota.
type Key struct {
	Text  string
	Limit uint64 // a non-zero serial number; a pointer would make lookups allocate
	Quota quota.Quota
}

// size estimates the memory of a variant with its handles. A long text implies many rates or costs.
func (k Key) size() int64 {
	const perQuota = 512 // its entry in a variantSet
	size := 2048 + 32*len(k.Text)
	if k.Limit != 0 {
		size += perQuota + 32*(len(k.Quota.Plan)+len(k.Quota.Rates))
	}
	return int64(size)
}

// Recent keeps a variant alive until it has been idle from one sweep to the next.
type Recent struct {
	Variant *Variant
	bytes   int64 // its part of Inline.bytes
	idle    atomic.Bool
}

// Use returns the variant, and protects it from the next sweep.
func (r *Recent) Use() *Variant {
	if r.idle.Load() { // a store on every request would make cores contend for the cache line
		r.idle.Store(false)
	}
	return r.Variant
}

// Recent returns the entry for a key as a request wrote it, or nil. It takes no lock.
//
// If it were inlined into another package, the compiler would assume that the key escapes, and callers would allocate.
//
//go:noinline
func (c *Inline) Recent(written Key) *Recent {
	r, _ := lazymap.Load(&c.recent, written)
	return r
}

// Find returns the live variant with a canonical key, or nil. It takes no lock. For the directive, see Recent.
//
//go:noinline
func (c *Inline) Find(canonical Key) *Variant {
	p, _ := lazymap.Load(&c.alive, canonical)
	return p.Value()
}

// Keep finds or creates the variant with a canonical key, and caches it for requests that write it the same way.
// If the variant is new and the cache is full, Keep returns ErrFull, and may log the name of the limit.
func (c *Inline) Keep(limit string, written, canonical Key, create func() (*Variant, error)) (*Variant, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	size := canonical.size()
	full := lazymap.Len(&c.recent) >= MaxInline || c.bytes+size > c.Budget.ForInline()
	v := c.Find(canonical)
	if v == nil {
		if full {
			if !c.warned {
				c.Logger.Warn("the cache of inline limits is full: find the caller that sends so many, "+
					"or define named limits", "definitions", lazymap.Len(&c.recent), "rejected", limit)
			}
			c.warned = true
			return nil, c.ErrFull
		}
		var err error
		v, err = create()
		if err != nil {
			return nil, err
		}
		lazymap.Store(&c.alive, canonical, weak.Make(v))
		// A permit may keep the variant long after its last request, so it counts until it is garbage collected.
		c.Budget.Add(budget.Definitions, size)
		runtime.AddCleanup(v, func(b *budget.Budget) { b.Add(budget.Definitions, -size) }, c.Budget)
	}
	if !full && c.Recent(written) == nil {
		lazymap.Store(&c.recent, written, &Recent{Variant: v, bytes: size})
		c.bytes += size
	}
	return v, nil
}

// Limits yields the inline limits that may still be in use, in no particular order. It takes no lock.
func (c *Inline) Limits(yield func(*Variant) bool) {
	for key, p := range lazymap.All(&c.alive) {
		if v := p.Value(); v != nil && key.Limit == 0 && !yield(v) {
			return
		}
	}
}

// Busy reports whether a concurrent Keep may have created a limit that Limits does not yield yet.
func (c *Inline) Busy() bool {
	if !c.mu.TryLock() {
		return true
	}
	c.mu.Unlock()
	return false
}

// Empty reports whether a sweep would have nothing to evict.
func (c *Inline) Empty() bool { return lazymap.Len(&c.recent) == 0 }

// NextSweep returns when Sweep is due. It must not run concurrently with Sweep.
func (c *Inline) NextSweep() int64 { return c.sweptAt + SweepInterval }

// Sweep evicts the entries that have been idle since the previous sweep.
func (c *Inline) Sweep(now int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sweptAt = now
	c.warned = false
	for key, r := range lazymap.All(&c.recent) {
		if wasIdle := r.idle.Swap(true); wasIdle {
			lazymap.Delete(&c.recent, key)
			c.bytes -= r.bytes
		}
	}
	for key, p := range lazymap.All(&c.alive) {
		if p.Value() == nil {
			lazymap.Delete(&c.alive, key)
		}
	}
}
