package jatah

import (
	"cmp"
	"fmt"
	"weak"

	"github.com/jatah-io/jatah/hybrid"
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
	if limiter, ok := l.plans.Load(name); ok {
		return limiter, nil
	}
	limiter, _ := l.plans.LoadOrCompute(name, func() *Limiter {
		removed, _ := l.removed.Load(name) // a plan that comes back keeps its Limiter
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
	for _, limiter := range l.plans.Range {
		f(limiter)
	}
	for _, removed := range l.removed.Range {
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
	l.cache.overrides.Clear()
	for name, limiter := range l.plans.Range {
		if _, ok := l.limit.Current().Plans[name]; !ok {
			l.removed.Store(name, weak.Make(limiter))
			l.plans.Delete(name)
		}
	}
	for name, removed := range l.removed.Range {
		if removed.Value() == nil {
			l.removed.Delete(name)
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
