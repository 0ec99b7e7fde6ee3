package jatah

import (
	"sync"
	"sync/atomic"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/core"
	"github.com/jatah-io/jatah/internal/node/costs"
	"github.com/jatah-io/jatah/internal/node/waiting"
)

// Our own layers call these functions through package internal/inside, so they need not be exported.
func init() {
	core.Root.Node = func(n *Node) *core.Node { return n.core }
	core.Root.Limiter = func(l *Limiter) (*hybrid.Limit, *waiting.Room) { return l.limit, l.waiters }
	core.Root.Terms = (*Limiter).terms
	core.Root.HighestCost = func(l *Limiter, path string) int64 { return l.costs.Load().Highest(path) }
	core.Root.AppendBatch = appendBatch
	core.Root.TakeAll = takeAll
	core.Root.Correct = correct
	core.Root.Undo = undo
	core.Root.AcquireFor = acquireFor
	core.Root.Queued = func(l Limit) bool { return l.queued() }
	core.Root.ParseLimit = parseLimit
	core.Root.Equal = Limit.equal
}

// limitsByName returns the definitions for package inspect, which cannot name their type.
func (n *Node) limitsByName() map[string]any {
	byName := map[string]any{}
	for _, l := range n.Limits() {
		byName[l.Name] = l
	}
	return byName
}

// terms is the same type as inside.Terms.
type terms = struct {
	Limit
	Plan string
}

// cachedTerms are terms with the definition that they were made from.
type cachedTerms struct {
	terms *terms // apart, so that a cache of terms does not keep the whole limit in memory
	spec  *hybrid.Spec
	costs *costs.Table
}

// termsCache remembers the terms that a Limiter has returned. The zero value is ready to use.
type termsCache struct {
	own    atomic.Pointer[cachedTerms] // for keys without an override
	others sync.Map                    // *hybrid.Limit to *cachedTerms
}

// terms returns the definition that applies to a key. The key's override comes first, then the plan of l.
func (l *Limiter) terms(key string) *terms {
	h, c := l.limit.For(key), l.cache.own.Load()
	if h != l.limit {
		found, _ := l.cache.others.Load(h)
		c, _ = found.(*cachedTerms)
	}
	if c != nil && c.spec == h.Current() && c.costs == l.costs.Load() {
		return c.terms
	}
	c = &cachedTerms{spec: h.Current(), costs: l.costs.Load()}
	s := *c.spec
	s.Plans, s.Overrides = nil, nil
	c.terms = &terms{limitOf(s), namedPlan(h.PlanName())}
	c.terms.Costs = c.costs.Map()
	if h == l.limit {
		l.cache.own.Store(c)
	} else {
		l.cache.others.Store(h, c)
	}
	return c.terms
}
