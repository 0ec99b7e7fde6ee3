package hybrid

import (
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/catalog"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/lazymap"
	"github.com/jatah-io/jatah/ring"
)

// splits says that each node decides on its own share of a limit. A limit in mode Split with fewer tokens than nodes
// works like mode Strict. Otherwise some nodes would admit nothing, or all together more than the burst.
//
// All plans of a concurrency limit get the same answer. Shares and owners keep separate lists of permits, so a key
// would otherwise lose sight of its permits when its plan changes.
func (l *Limit) splits(s *spec.Compiled) bool {
	if s.Mode != spec.Split || l.e.alone() {
		return false
	}
	nodes := int64(len(l.e.members.Routes().Names))
	switch {
	case s.Algorithm != spec.Concurrency:
		return s.FirstRate.Count == 0 || s.Capacity >= nodes
	case l != l.root:
		return l.root.def.Load().Split
	}
	least := s.Max
	for plan := range spec.Variants(&s.Spec) {
		least = min(least, plan.Max)
	}
	return least >= nodes
}

// followMembers defines anew the limits for which a new member table has changed the answer of splits.
// It returns when it wants to be called again, or 0.
func (e *Engine) followMembers(now int64) (next int64) {
	since := e.members.Routes().Since
	if e.followed.Load() == since {
		return 0
	}
	// A large definition takes long, and the poll must go on expiring timeouts meanwhile.
	retryAt := now + int64(time.Millisecond)
	if !e.defining.TryLock() {
		return retryAt
	}
	defer e.defining.Unlock()
	inline, ok := e.inline.TryLimits() // waiting would invert the lock order
	if !ok {
		return retryAt
	}
	e.followed.Store(since)
	for _, l := range lazymap.All(&e.limits) {
		updateSplit(&l.variant)
		l.catalog.Each(updateSplit)
	}
	for _, v := range inline {
		updateSplit(v)
	}
	return 0
}

func updateSplit(v *catalog.Variant) {
	l := handleOf(v)
	if def := l.def.Load(); def.Split != l.splits(&def.spec) {
		l.define(def.spec.Spec)
	}
}

// shareFor is policyFor for this node's share in mode Split.
func (e *Engine) shareFor(limit string, q Quota, key string) *owner.Policy {
	if l := e.find(limit, q, key); l != nil {
		hash, _ := e.place(limit, key)
		return e.share(l.def.Load(), hash)
	}
	return nil
}

// share returns this node's part of a limit in mode Split. The hash of the key says which nodes get the odd tokens.
func (e *Engine) share(def *definition, hash uint64) *owner.Policy {
	routes := e.members.Routes()
	nodes := len(routes.Names)
	shares := def.shares.Load()
	if shares == nil || len(*shares) != nodes {
		shares = new(make([]owner.Policy, nodes))
		for rank := range nodes {
			(*shares)[rank] = def.Share(nodes, rank, routes.Since)
		}
		def.shares.Store(shares)
	}
	if nodes == 1 {
		return &(*shares)[0]
	}
	return &(*shares)[ring.Rank(routes.Names, e.cfg.Node, hash)]
}
