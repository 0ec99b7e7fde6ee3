package registry

import (
	"cmp"
	"errors"
	"fmt"
	"maps"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node/nodeerr"
	"github.com/jatah-io/jatah/internal/node/registry/sources"
	"github.com/jatah-io/jatah/internal/spec"
)

// SetLimits replaces the node's own limits, or changes nothing. The error joins one [nodeerr.LimitError] for each
// invalid limit.
func (r *Registry) SetLimits(limits ...spec.Spec) error {
	if err := ValidateAll(limits); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.core.Leaving.Load() {
		return hybrid.ErrClosed
	}
	// Check without the servers' limits, so that the result does not depend on whether one has answered. An adopted
	// limit is no parent either, because the node may lack it after a restart.
	findNew := finderOf(limits)
	findParent := func(name string) *spec.Spec {
		return cmp.Or(findNew(name), r.sources.Get(sources.Published, name), r.sources.Get(sources.Default, name))
	}
	problems := make([]error, len(limits))
	for i := range limits {
		problems[i] = spec.Check(&limits[i], r.sources.Get(sources.Own, limits[i].Name), findParent)
	}
	if err := joinProblems(limits, problems); err != nil {
		return err
	}
	before := maps.Collect(r.sources.All(sources.Own))
	r.replace(sources.Own, limits)
	for _, l := range limits {
		if before[l.Name] == nil && r.covered(sources.Own, l.Name) {
			r.logSource(l.Name)
		}
	}
	signal(r.ownChanged)
	if r.core.Cluster != nil && !r.core.Stateless { // a node that is still joining makes its first offer later
		r.Offer(limits)
	}
	return nil
}

// CheckLimits returns the error that node.Start would return for these limits, without starting a node. In addition to
// Spec.Validate, it finds duplicate names and invalid parents.
func CheckLimits(limits ...spec.Spec) error {
	if err := ValidateAll(limits); err != nil {
		return err
	}
	find := finderOf(limits)
	problems := make([]error, len(limits))
	for i := range limits {
		_, problems[i] = spec.CheckParents(&limits[i], find)
	}
	return joinProblems(limits, problems)
}

// finderOf returns a function that finds one of the limits by its name, or returns nil.
func finderOf(limits []spec.Spec) func(name string) *spec.Spec {
	byName := make(map[string]*spec.Spec, len(limits))
	for i := range limits {
		byName[limits[i].Name] = &limits[i]
	}
	return func(name string) *spec.Spec { return byName[name] }
}

// ValidateAll checks each limit by itself, and that no name occurs twice.
func ValidateAll(limits []spec.Spec) error {
	problems := make([]error, len(limits))
	seen := make(map[string]bool, len(limits))
	for i, l := range limits {
		problems[i] = l.Validate()
		if problems[i] == nil && seen[l.Name] {
			problems[i] = fmt.Errorf("%w %q: the name is given twice; rename or remove one of the limits",
				spec.ErrInvalidLimit, l.Name)
		}
		seen[l.Name] = true
	}
	return joinProblems(limits, problems)
}

// joinProblems joins the errors of several limits, each with the limit's name. It returns nil if all are nil.
func joinProblems(limits []spec.Spec, problems []error) error {
	var all []error
	for i, err := range problems {
		if err != nil {
			all = append(all, &nodeerr.LimitError{Limit: limits[i].Name, Err: err})
		}
	}
	return errors.Join(all...)
}
