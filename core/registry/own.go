package registry

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/jatah-io/jatah/core/internal/sources"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lib/chans"
	"github.com/jatah-io/jatah/internal/nodeerr"
	"github.com/jatah-io/jatah/internal/spec"
)

// SetLimits replaces the node's own limits, or changes nothing. The error joins one [nodeerr.LimitError] for each
// invalid limit.
func (r *Registry) SetLimits(limits ...spec.Spec) error {
	if err := ValidateAll(limits); err != nil {
		return err
	}
	limits = slices.Clone(limits)
	for i := range limits {
		limits[i], _ = limits[i].Accept() // ValidateAll has checked them
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.parts.Leaving.Load() {
		return hybrid.ErrClosed
	}
	// Check without the servers' limits, so that the result does not depend on whether one has answered. An adopted
	// limit is no parent either, because the node may lack it after a restart.
	findNew := finderOf(limits)
	findParent := func(name string) *spec.Spec {
		return cmp.Or(findNew(name), r.sources.Get(sources.Published, name), r.sources.Get(sources.Default, name))
	}
	own := r.ownSource()
	before := maps.Collect(r.sources.All(own))
	err := checkEach(limits, func(l *spec.Spec) error {
		return cmp.Or(spec.Check(l, before[l.Name], findParent), r.checkCountsKept(l))
	})
	if err != nil {
		return err
	}
	if err := r.checkOwnPlansKept(limits); err != nil { // a starting node has no limits in use
		return err
	}
	r.replace(own, limits)
	for _, l := range limits {
		if before[l.Name] == nil && r.covered(own, l.Name) {
			r.logSource(l.Name)
		}
	}
	chans.Signal(r.ownChanged)
	if r.parts.Cluster != nil && !r.parts.IsInstance { // a node that is still joining makes its first offer later
		r.Offer(limits)
	}
	return nil
}

// CheckLimits returns the error that core.Start would return for these limits, without starting a node. In addition to
// Spec.Validate, it finds duplicate names and invalid parents.
func CheckLimits(limits ...spec.Spec) error {
	if err := ValidateAll(limits); err != nil {
		return err
	}
	find := finderOf(limits)
	return checkEach(limits, func(l *spec.Spec) error { return spec.Check(l, nil, find) })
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
	count := make(map[string]int, len(limits))
	return checkEach(limits, func(l *spec.Spec) error {
		count[l.Name]++
		if _, err := l.Accept(); err != nil || count[l.Name] == 1 {
			return err
		}
		return fmt.Errorf("%w %q: the name is given twice; rename or remove one of the limits", spec.ErrInvalidLimit, l.Name)
	})
}

// checkEach checks all limits, and joins their errors, each with the limit's name.
func checkEach(limits []spec.Spec, check func(*spec.Spec) error) error {
	var all []error
	for _, l := range limits {
		if err := check(&l); err != nil {
			all = append(all, &nodeerr.LimitError{Limit: l.Name, Err: err})
		}
	}
	return errors.Join(all...)
}

// ownSource returns the source of the limits in this node's file.
func (r *Registry) ownSource() sources.Source {
	if r.parts.IsInstance {
		return sources.Instance
	}
	return sources.Own
}

// programLimits returns the definitions that this node would use without its servers and the register, by name.
func (r *Registry) programLimits() map[string]*spec.Spec {
	all := maps.Collect(r.sources.All(sources.Default))
	maps.Insert(all, r.sources.All(r.ownSource()))
	return all
}

// Local returns the definition from this node's file or code, even if another one is in use, or nil. The caller must
// not change it.
func (r *Registry) Local(name string) *spec.Spec {
	s := &r.sources
	return cmp.Or(s.Get(sources.Own, name), s.Get(sources.Instance, name), s.Get(sources.Default, name))
}
