package hybrid

import (
	"fmt"
	"slices"
)

// CheckAll returns the errors that Define would give if all specs were defined and the limits in gone removed.
// It returns nil if all are good, and otherwise one entry for each. A name in both lists is removed first.
// CheckAll changes nothing. The caller keeps others from defining limits until it has done so itself.
func (e *Engine) CheckAll(specs []Spec, gone []string) []error {
	next := make(map[string]*Spec, len(specs)+len(gone))
	for _, name := range gone {
		next[name] = nil
	}
	for i := range specs {
		next[specs[i].Name] = &specs[i]
	}
	after := func(name string) *Spec {
		if s, ok := next[name]; ok {
			return s
		}
		return e.specOf(name)
	}
	var errs []error
	for i := range specs {
		old := e.specOf(specs[i].Name)
		if slices.Contains(gone, specs[i].Name) {
			old = nil
		}
		if err := check(&specs[i], old, after); err != nil {
			if errs == nil {
				errs = make([]error, len(specs))
			}
			errs[i] = err
		}
	}
	return errs
}

// check validates s, which replaces old if that is not nil. after finds the other definitions.
func check(s, old *Spec, after func(name string) *Spec) error {
	if err := s.Validate(); err != nil {
		return err
	}
	if old != nil {
		if err := checkChange(old, s); err != nil {
			return err
		}
	}
	_, err := CheckParents(s, after)
	return err
}

// checkChange refuses to change a limit between permits and tokens while it is in use.
func checkChange(old, next *Spec) error {
	if old.permits() != next.permits() {
		return fmt.Errorf("%w %q: the algorithm cannot change to or from concurrency while the limit is in use; "+
			"remove it first, or give the new one another name", ErrSpec, next.Name)
	}
	return nil
}
