package hybrid

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"weak"
)

// keptGone is how many plans a limit remembers that earlier changes have removed. It also remembers all that the last
// change has removed. The key of a remembered plan changes its amounts as of the removal, and keeps the tokens it has
// left. The key of a forgotten plan changes them at its next use, and keeps what it has used.
const keptGone = 64

// definePlans defines the plans of s. A plan that is gone gets the limit's own amounts.
func (l *Limit) definePlans(s Spec) {
	old := cmp.Or(l.plans.Load(), &planTable{})
	t := &planTable{byName: map[string]*Limit{"": l}, byKey: map[string]*Limit{}}
	for name, amounts := range s.Plans {
		t.byName[name] = cmp.Or(old.find(name), &Limit{family: l.family})
		t.byName[name].define(name, s.with(amounts))
	}
	for name, plan := range t.inherit(old) {
		plan.define(name, s.with(Amounts{s.Rate, s.Burst, s.Rule}))
	}
	for _, o := range s.Overrides {
		if o.Prefix {
			t.prefixes = append(t.prefixes, o)
		} else {
			t.byKey[o.Key] = t.byName[o.Plan]
		}
	}
	slices.SortStableFunc(t.prefixes, func(a, b Override) int { return len(b.Key) - len(a.Key) })
	l.plans.Store(t)
}

// find returns a plan, which may be gone, or nil.
func (t *planTable) find(name string) *Limit {
	if plan := t.byName[name]; plan != nil {
		return plan
	}
	return t.held[name].Value()
}

// inherit adds the plans of an older table that t lacks and that are still of use. It returns them.
func (t *planTable) inherit(old *planTable) (gone map[string]*Limit) {
	isBack := func(name string) bool { return t.byName[name] != nil }
	earlier := slices.DeleteFunc(slices.Clone(old.gone), isBack)
	forget := max(0, len(earlier)-keptGone)

	gone, t.held = map[string]*Limit{}, map[string]weak.Pointer[Limit]{}
	for _, name := range slices.AppendSeq(slices.Clone(earlier[:forget]), maps.Keys(old.held)) {
		if plan := old.find(name); plan != nil && !isBack(name) && !isOwnPlan(name) {
			gone[name], t.held[name] = plan, weak.Make(plan)
		}
	}
	now := maps.Clone(old.byName) // the plans that this change removes
	for _, name := range old.gone {
		delete(now, name)
	}
	t.gone = slices.Concat(earlier[forget:], slices.DeleteFunc(slices.Sorted(maps.Keys(now)), isBack))
	for _, name := range t.gone {
		gone[name], t.byName[name] = old.byName[name], old.byName[name]
	}
	return gone
}

// isOwnPlan says that a name comes from Override.Own. No caller has a handle on such a plan.
func isOwnPlan(name string) bool {
	return strings.HasPrefix(name, "key:") || strings.HasPrefix(name, "prefix:")
}
