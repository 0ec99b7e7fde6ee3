package registry

import (
	"maps"
	"slices"

	"github.com/jatah-io/jatah/core/inspector"
	"github.com/jatah-io/jatah/core/internal/sources"
	"github.com/jatah-io/jatah/internal/nodeerr"
	"github.com/jatah-io/jatah/internal/spec"
)

// A key whose override names a missing plan falls back to the limit's own quota, and no request fails to show it. So a
// running node refuses a change that removes a plan in use. It cannot refuse its own start or the changes of other
// nodes, and logs an error then.

// CheckPlansKept returns the errors for the plans in use that [Registry.SetLimits] of these limits would remove.
func (r *Registry) CheckPlansKept(limits ...spec.Spec) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.checkOwnPlansKept(limits)
}

// checkOwnPlansKept implements CheckPlansKept. The caller holds r.mu.
func (r *Registry) checkOwnPlansKept(limits []spec.Spec) error {
	own, find := r.ownSource(), finderOf(limits)
	return checkEach(r.Limits(), func(l *spec.Spec) error { return r.checkPlansKept(own, l.Name, find(l.Name)) })
}

// checkPlansKept checks a new definition in a source, or with nil its removal. A limit may be removed with all its
// plans, because its requests then fail. The caller holds r.mu.
func (r *Registry) checkPlansKept(source sources.Source, name string, next *spec.Spec) error {
	current := r.inUse[name].Limit
	if next == nil {
		next, _ = r.sources.First(source+1, name)
	}
	if current == nil || len(current.Plans) == 0 || next == nil || r.covered(source, name) {
		return nil
	}
	lost := r.inspector.PlanUse(name).MissingFrom(next)
	for plan := range lost.MissingFrom(current) { // it is missing already
		delete(lost, plan)
	}
	if len(lost) == 0 {
		return nil
	}
	return nodeerr.Explain(nodeerr.ErrPlanInUse, "the change removes %v from %q, but overrides use it; %s",
		lost, name, inspector.KeepPlansAdvice)
}

// logMissingPlans logs the plans that overrides name and the limit lacks, unless the last error has named the same.
// The caller holds r.mu.
func (r *Registry) logMissingPlans(name string) {
	var missing inspector.PlanUse
	if current := r.inUse[name].Limit; current != nil {
		missing = r.inspector.PlanUse(name).MissingFrom(current)
	}
	plans := slices.Sorted(maps.Keys(missing))
	switch {
	case len(plans) == 0:
		delete(r.missingPlans, name)
	case !slices.Equal(plans, r.missingPlans[name]):
		r.missingPlans[name] = plans
		r.parts.Logger.Error("overrides name a plan that their limit lacks, so they have no effect; add the plan, or "+
			"change the overrides", "limit", name, "missing", missing.String())
	}
}
