package jatah

import (
	"cmp"
	"fmt"
	"weak"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lazymap"
	"github.com/jatah-io/jatah/internal/node/errs"
)

// Plan returns the Limiter for one of Limit.Plans. The name "" gives the limit itself. An unknown name gives
// ErrInvalid. If the plan is removed later, its Limiter uses the limit's own amounts.
func (l *Limiter) Plan(name string) (*Limiter, error) {
	if l.root != nil {
		l = l.root
	}
	plan, err := planOf(l.limit, name)
	if err != nil {
		return nil, err
	}
	if name == "" {
		return l, nil
	}
	if limiter, ok := lazymap.Load(&l.plans, name); ok {
		return limiter, nil
	}
	limiter, _ := lazymap.LoadOrCompute(&l.plans, name, func() *Limiter {
		removed, _ := lazymap.Load(&l.removed, name) // a plan that comes back keeps its Limiter
		if limiter := removed.Value(); limiter != nil {
			return limiter
		}
		return l.newPlan(plan)
	})
	return limiter, nil
}

// newPlan makes the Limiter for a plan of l's limit.
func (l *Limiter) newPlan(plan *hybrid.Limit) *Limiter {
	return &Limiter{node: l.node, limit: plan, root: cmp.Or(l.root, l), now: l.now, waiters: l.waiters.ForPlan(plan)}
}

// each calls f for l, for the limiters of its plans, and for those of With that have waiters.
func (l *Limiter) each(f func(*Limiter)) {
	f(l)
	for _, limiter := range lazymap.All(&l.plans) {
		f(limiter)
	}
	for _, removed := range lazymap.All(&l.removed) {
		if limiter := removed.Value(); limiter != nil {
			f(limiter)
		}
	}
	for _, limiter := range l.inWait.list() {
		f(limiter)
	}
}

// forgetRemoved lets go of the plans and overrides that the definition no longer has. The caller holds Node.defining.
func (l *Limiter) forgetRemoved() {
	lazymap.Clear(&l.cache.overrides)
	for name, limiter := range lazymap.All(&l.plans) {
		if _, ok := l.limit.Current().Plans[name]; !ok {
			lazymap.Store(&l.removed, name, weak.Make(limiter))
			lazymap.Delete(&l.plans, name)
		}
	}
	for name, removed := range lazymap.All(&l.removed) {
		if removed.Value() == nil {
			lazymap.Delete(&l.removed, name)
		}
	}
}

// planOf finds a plan of the present definition.
func planOf(l *hybrid.Limit, name string) (*hybrid.Limit, error) {
	if plan, ok := l.Plan(name); ok {
		return plan, nil
	}
	return l, fmt.Errorf("%w: limit %q has no plan %.80q", errs.ErrUnknownPlan, l.Current().Name, name)
}
