package jatah

import (
	"cmp"
	"sync/atomic"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/costs"
	"github.com/jatah-io/jatah/internal/lazymap"
)

// KeyLimit is a limit as it applies to one key. Callers share it, and must not change it.
type KeyLimit struct {
	Limit        // has the key's amounts, and neither Plans nor Overrides
	Plan  string // the plan of these amounts; "": they are the limit's own, or an override's
}

// LimitFor returns the definition that applies to a key. The key's override comes first, then the plan of l.
//
// LimitFor is cheap enough for each request. It returns the same pointer for all keys of a plan until the definition
// or an override changes, so the pointer can be the key of a cache. A block does not change the result.
func (l *Limiter) LimitFor(key string) *KeyLimit {
	plan := l.limit.For(key)
	overridden := plan != l.limit
	cached := l.cache.own.Load()
	overrides := &cmp.Or(l.root, l).cache.overrides
	if overridden {
		cached, _ = lazymap.Load(overrides, plan.Quota())
	}
	spec := plan.Current()
	routes := l.limit.Costs()
	if cached != nil && cached.spec == spec && cached.costs == routes {
		return cached.limit
	}
	cached = &cachedKeyLimit{limit: newKeyLimit(*spec, plan.Quota().Plan, routes), spec: spec, costs: routes}
	if overridden {
		lazymap.Store(overrides, plan.Quota(), cached)
	} else {
		l.cache.own.Store(cached)
	}
	return cached.limit
}

// followOverrides makes waiters try again, and lets go of the plans of overrides that may be gone.
func (l *Limiter) followOverrides() {
	lazymap.Clear(&l.cache.overrides)
	l.each(func(plan *Limiter) { plan.waiters.Redefined() })
}

func newKeyLimit(limit Limit, plan string, routes *costs.Table) *KeyLimit {
	limit.Plans, limit.Overrides = nil, nil
	limit.Costs = routes.Map()
	return &KeyLimit{Limit: limit, Plan: plan}
}

// keyLimitCache remembers the results of LimitFor. The zero value is ready to use.
type keyLimitCache struct {
	own       atomic.Pointer[cachedKeyLimit]             // for keys without an override
	overrides lazymap.Map[hybrid.Quota, *cachedKeyLimit] // plans use that of their limit
}

// cachedKeyLimit is a KeyLimit with the definition that it was made from.
type cachedKeyLimit struct {
	limit *KeyLimit // a pointer, so that a caller who keeps it does not keep all plans in memory
	spec  *Limit
	costs *costs.Table
}
