package httpapi

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/core"
	"github.com/jatah-io/jatah/internal/spec"
)

// underPlan returns the limiter of a plan.
func underPlan(l *core.Limiter, name string) (*core.Limiter, *problem) {
	under, err := l.Plan(name)
	if err == nil {
		return under, nil
	}
	d := l.Spec()
	if !errors.Is(err, spec.ErrUnknownPlan) {
		return nil, unavailable("The plan could not be found: %v.", err)
	}
	names := slices.Sorted(maps.Keys(d.Plans))
	switch {
	case len(names) == 0:
		return nil,
			unknownPlan("The limit %s has no plan %s. It has no plans at all; leave plan out, or define the plan.",
				quote(d.Name), quote(name))
	case len(names) > maxListedNames:
		names = append(names[:maxListedNames], fmt.Sprintf("and %d more", len(names)-maxListedNames))
	}
	return nil, unknownPlan("The limit %s has no plan %s; it has %s.", quote(d.Name), quote(name),
		strings.Join(names, ", "))
}

func unknownPlan(format string, args ...any) *problem {
	return &problem{slug: "unknown-plan", status: http.StatusBadRequest, field: "plan",
		detail: fmt.Sprintf(format, args...)}
}
