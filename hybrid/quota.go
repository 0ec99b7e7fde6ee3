package hybrid

import (
	"cmp"
	"fmt"
	"runtime"
	"sync"
	"weak"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/errtext"
	"github.com/jatah-io/jatah/internal/lazymap"
)

// A limit has one handle for each quota in use, which is called a variant. Plans, overrides, per-request quotas and
// billing days differ only in what keeps their variant alive. A key that moves to another variant keeps its usage, and
// loses its cell, its credit and its remembered denial, because those belong to one policy.
//
// An owner does not need the variant of a forwarded request, because each request and each record has its own rule.

// Quota identifies the counts, the burst and the billing day that apply to a key. The zero value is the limit's own.
type Quota = quota.Quota

// RequestedAmounts returns what a request has sent as its quota. That is zero if the quota has another source.
func RequestedAmounts(q Quota) spec.Plan {
	if q.Source != quota.Requested {
		return spec.Plan{}
	}
	return fieldsOf(q)
}

func fieldsOf(q Quota) spec.Plan {
	return spec.Plan{Rates: q.Rates.List(), Burst: q.Burst, Max: q.Max, BillingDay: q.BillingDay}
}

func newQuota(source quota.Source, plan string, p spec.Plan) Quota {
	return Quota{Source: source, Plan: plan, Rates: quota.Pack(spec.RatesOf(p)...), Burst: p.Burst, Max: p.Max,
		BillingDay: p.BillingDay}
}

// variants has the handles of a limit's quotas, for as long as anything else points to them.
type variants struct {
	mu      sync.Mutex // orders new variants and new definitions. Its holder must not lock a partition.
	byQuota lazymap.Map[Quota, weak.Pointer[Limit]]
}

// find returns the variant for a quota, or nil.
func (v *variants) find(q Quota) *Limit {
	p, _ := lazymap.Load(&v.byQuota, q)
	return p.Value()
}

// forget removes the entry of a variant that was garbage collected.
func (v *variants) forget(q Quota) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.find(q) == nil {
		lazymap.Delete(&v.byQuota, q)
	}
}

// each calls f for all variants. No variant is added meanwhile.
func (v *variants) each(f func(*Limit)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, p := range lazymap.All(&v.byQuota) {
		if variant := p.Value(); variant != nil {
			f(variant)
		}
	}
}

// variant finds or makes the handle for a quota. It follows all later definitions of the limit.
func (l *Limit) variant(q Quota) *Limit {
	if q == (Quota{}) {
		return l.root
	}
	l.variants.mu.Lock()
	defer l.variants.mu.Unlock()
	variant := l.variants.find(q)
	if variant == nil {
		variant = &Limit{family: l.family}
		variant.derive(q)
		lazymap.Store(&l.variants.byQuota, q, weak.Make(variant))
		runtime.AddCleanup(variant, l.variants.forget, q)
	}
	return variant
}

// derive defines a variant from the limit's present definition.
func (l *Limit) derive(q Quota) {
	s, err := resolve(l.root.Current(), q)
	l.define(q, s)
	l.unfit.Store(err != nil)
}

// resolve returns the definition that applies under a quota. If the quota does not fit the limit, resolve returns an
// error together with the definition of the quota's plan, or of the limit if there is no such plan.
func resolve(s *spec.Spec, q Quota) (spec.Spec, error) {
	plan, named := s.Plans[q.Plan]
	base, _ := s.Under(plan) // s has been checked
	if q.Plan != "" && !named {
		return base, spec.ErrUnknownPlan
	}
	resolved, err := base.Under(fieldsOf(q))
	if err == nil && q.Source == quota.Requested {
		err = spec.CheckRequested(base, resolved)
	}
	if err != nil {
		return base, err
	}
	return resolved, nil
}

// Quota returns the quota that this handle is for.
func (l *Limit) Quota() Quota { return l.def.Load().Quota }

// Plan returns the handle on one of the plans of the present definition. "" is the limit itself.
func (l *Limit) Plan(name string) (*Limit, bool) {
	if name == "" {
		return l.root, true
	}
	if t := l.plans.Load(); t != nil {
		plan, ok := t.byName[name]
		return plan, ok
	}
	return nil, false
}

// ForQuota returns the handle that applies now to a key which was under q, or nil if this node does not know q.
func (l *Limit) ForQuota(q Quota, key string) *Limit {
	if chosen := l.chosen(q); chosen != nil {
		return chosen.For(key)
	}
	if _, origin := l.AmountsOverrideFor(key); origin == NoOverride {
		return nil
	}
	day := cmp.Or(q.BillingDay, l.root.Current().Plans[q.Plan].BillingDay) // the override replaces the rest of q
	return l.root.onDay(day).For(key)
}

// chosen returns the handle for the caller's choice behind a quota, or nil. An override has hidden that choice, except
// for the billing day, so the limit's own quota stands in for it.
func (l *Limit) chosen(q Quota) *Limit {
	switch q.Source {
	case quota.Overridden:
		return l.root.onDay(q.BillingDay)
	case quota.Requested:
		return l.variants.find(q)
	case quota.Defined:
		if plan, ok := l.Plan(q.Plan); ok {
			return plan.onDay(q.BillingDay)
		}
	}
	return nil
}

// ErrAmounts says that the amounts of a request do not fit its limit.
var ErrAmounts = fmt.Errorf("%w: wrong amounts", ErrInvalid)

func badAmounts(format string, args ...any) error {
	reason := fmt.Sprintf(format, args...)
	return errtext.With(fmt.Errorf("%w: %s", ErrAmounts, reason), reason)
}

// With returns the handle on the limit's keys under a quota that a request brings. What it lacks comes from l.
// The node keeps such handles among the inline limits, and within their bound.
// The error wraps ErrAmounts, or is ErrTooManyInline. For wrap, see DefineInline.
func (l *Limit) With(amounts spec.Plan, wrap func(*Limit) any) (*Limit, error) {
	q, err := l.requested(amounts)
	if err != nil {
		return nil, err
	}
	e, key := l.e, inlineKey{of: l.serial, quota: q}
	if recent, ok := lazymap.Load(&e.inline.recent, key); ok && !recent.limit.unfit.Load() {
		return recent.use(), nil
	}
	if _, err := resolve(l.root.Current(), q); err != nil {
		return nil, l.doesNotFit(err)
	}
	e.inline.mu.Lock()
	defer e.inline.mu.Unlock()
	return e.keepInline(l.Current().Name, key, key, func() (*Limit, error) {
		l.hadVariants.Store(true)
		variant := l.variant(q)
		variant.handle = wrap(variant)
		return variant, nil
	})
}

// PreviewWith is like With, but the engine keeps nothing. The result does not follow changes of the definition.
func (l *Limit) PreviewWith(amounts spec.Plan, wrap func(*Limit) any) (*Limit, error) {
	q, err := l.requested(amounts)
	if err != nil {
		return nil, err
	}
	s, err := resolve(l.root.Current(), q)
	if err != nil {
		return nil, l.doesNotFit(err)
	}
	preview := &Limit{family: l.family}
	preview.define(q, s)
	preview.handle = wrap(preview)
	return preview, nil
}

// requested returns the quota for the amounts of a request, on top of the quota of l.
func (l *Limit) requested(amounts spec.Plan) (Quota, error) {
	own := l.Quota()
	switch {
	case l.root.handle != nil:
		return Quota{}, badAmounts("the limit %q is a definition and has its amounts; "+
			"name a limit, or write the amounts into the definition", l.Current().Name)
	case len(amounts.Rates) > 0 && amounts.Rate != (bucket.Rate{}):
		return Quota{}, badAmounts(spec.RateAndRates)
	case own.Source == quota.Requested:
		both, err := l.Current().Under(amounts)
		if err != nil {
			return Quota{}, l.doesNotFit(err)
		}
		amounts = spec.DefaultPlan(both)
	}
	if _, defined := l.Plan(own.Plan); !defined { // a removed plan has the limit's own quota
		own.Plan = ""
	}
	return newQuota(quota.Requested, own.Plan, amounts), nil
}

func (l *Limit) doesNotFit(err error) error {
	return badAmounts("they do not fit limit %q: %s", l.Current().Name, errtext.Plain(err))
}
