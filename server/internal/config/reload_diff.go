package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/internal/spec"
)

// limitDiff has the sorted names of the limits that a reload touches.
type limitDiff struct{ added, removed, changed []string }

func diffLimits(before, after []spec.Spec) limitDiff {
	old := make(map[string]spec.Spec, len(before))
	for _, l := range before {
		old[l.Name] = l
	}
	var d limitDiff
	for _, l := range after {
		was, known := old[l.Name]
		delete(old, l.Name)
		switch {
		case !known:
			d.added = append(d.added, l.Name)
		case !was.Equal(l):
			d.changed = append(d.changed, l.Name)
		}
	}
	d.removed = slices.Sorted(maps.Keys(old))
	slices.Sort(d.added)
	slices.Sort(d.changed)
	return d
}

// each calls f for each kind of change that has happened, with at most maxLogged names.
func (d limitDiff) each(f func(kind string, names []string)) {
	visit := func(kind string, names []string) {
		if more := len(names) - maxLogged; more > 0 {
			names = append(slices.Clone(names[:maxLogged]), fmt.Sprintf("and %d more", more))
		}
		if len(names) > 0 {
			f(kind, names)
		}
	}
	visit("added", d.added)
	visit("removed", d.removed)
	visit("changed", d.changed)
}

// logAttrs describes the changes for the log.
func (d limitDiff) logAttrs() (attrs []any) {
	d.each(func(kind string, names []string) { attrs = append(attrs, kind, names) })
	return attrs
}

// String describes the changes in words.
func (d limitDiff) String() string {
	var parts []string
	d.each(func(kind string, names []string) { parts = append(parts, kind+": "+strings.Join(names, ", ")) })
	return cmp.Or(strings.Join(parts, "; "), "no limit changed")
}
