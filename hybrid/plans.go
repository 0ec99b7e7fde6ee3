package hybrid

import (
	"cmp"
	"maps"
	"slices"
	"weak"
)

// maxRemovedPlans is how many plans a limit remembers that earlier changes have removed. The limit also remembers all
// plans that the last change has removed. The key of a remembered plan changes its amounts as of the removal, and
// keeps the tokens it has left. The key of a forgotten plan changes them at its next use, and keeps what it has used.
const maxRemovedPlans = 64

// definePlans defines the plans of s. A plan that is gone gets the limit's own amounts.
func (l *Limit) definePlans(s Spec) {
	old := cmp.Or(l.plans.Load(), &planTable{})
	t := &planTable{byName: map[string]*Limit{"": l}}
	for name, spec := range s.PlanSpecs() {
		t.byName[name] = cmp.Or(old.find(name), &Limit{family: l.family})
		t.byName[name].define(name, spec)
	}
	for name, plan := range t.inherit(old) {
		plan.define(name, s.with(s.amounts()))
	}
	t.overrides = l.tableOf(s.Overrides, t.byName)
	l.plans.Store(t)
}

// tableOf returns the table for the overrides of a definition, or nil if there are none.
func (l *Limit) tableOf(overrides []Override, plans map[string]*Limit) *overrideTable {
	table := &overrideTable{}
	var prefixes *prefixTree
	for i := range overrides {
		o := &overrides[i]
		entry := &overrideEntry{plan: plans[o.planName()], end: noEnd, override: o, onlyDay: o.onlySetsDay()}
		if o.Prefix != "" {
			prefixes, _ = prefixes.with(o.Prefix, entry)
		} else {
			table.setKey(o.Key, l.hashOf(o.Key), entry)
		}
	}
	table.prefixes.Store(prefixes)
	return table.orNil()
}

// find returns a plan, which may be gone, or nil.
func (t *planTable) find(name string) *Limit {
	if plan := t.byName[name]; plan != nil {
		return plan
	}
	return t.held[name].Value()
}

// inherit adds the plans of an older table that t lacks and that are still of use. It returns them.
func (t *planTable) inherit(old *planTable) (inherited map[string]*Limit) {
	isDefined := func(name string) bool { return t.byName[name] != nil }
	removedEarlier := slices.DeleteFunc(slices.Clone(old.gone), isDefined)
	excess := max(0, len(removedEarlier)-maxRemovedPlans)
	forgotten, remembered := removedEarlier[:excess], removedEarlier[excess:]
	inherited = map[string]*Limit{}

	// A forgotten plan lives on while a caller has its handle. The plan of an override has no handle.
	t.held = map[string]weak.Pointer[Limit]{}
	for _, name := range slices.AppendSeq(slices.Clone(forgotten), maps.Keys(old.held)) {
		plan := old.find(name)
		if plan == nil || isDefined(name) || IsOverridePlan(name) {
			continue
		}
		t.held[name] = weak.Make(plan)
		inherited[name] = plan
	}

	removedNow := slices.DeleteFunc(old.definedNames(), isDefined)
	t.gone = slices.Concat(remembered, removedNow)
	for _, name := range t.gone {
		t.byName[name] = old.byName[name]
		inherited[name] = old.byName[name]
	}
	return inherited
}

// definedNames returns the sorted names of the plans that are not gone.
func (t *planTable) definedNames() []string {
	defined := maps.Clone(t.byName)
	for _, name := range t.gone {
		delete(defined, name)
	}
	return slices.Sorted(maps.Keys(defined))
}
