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

// describe returns the changes as attributes for the log, and in words. Each kind has at most maxLogged names.
func (d limitDiff) describe() (attrs []any, text string) {
	var parts []string
	add := func(kind string, names []string) {
		if more := len(names) - maxLogged; more > 0 {
			names = append(slices.Clone(names[:maxLogged]), fmt.Sprintf("and %d more", more))
		}
		if len(names) > 0 {
			attrs = append(attrs, kind, names)
			parts = append(parts, kind+": "+strings.Join(names, ", "))
		}
	}
	add("added", d.added)
	add("removed", d.removed)
	add("changed", d.changed)
	return attrs, cmp.Or(strings.Join(parts, "; "), "no limit changed")
}
