package httpapi

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/jatah-io/jatah/core"
	"github.com/jatah-io/jatah/internal/spec"
)

// underPlan returns the limiter of a plan, or l if the name is "".
func underPlan(l *core.Limiter, name string) (*core.Limiter, *problem) {
	if name == "" {
		return l, nil
	}
	under, err := l.Plan(name)
	if err == nil {
		return under, nil
	}
	d := l.Spec()
	if !errors.Is(err, spec.ErrUnknownPlan) {
		return nil, unavailable("The plan could not be found: %v.", err)
	}
	if len(d.Plans) == 0 {
		return nil, unknownPlan("The limit %s has no plan %s. It has no plans at all; leave plan out, or define the plan.",
			quote(d.Name), quote(name))
	}
	return nil, unknownPlan("The limit %s has no plan %s; it has %s.", quote(d.Name), quote(name),
		listNames(slices.Sorted(maps.Keys(d.Plans))))
}

func unknownPlan(format string, args ...any) *problem {
	return &problem{slug: "unknown-plan", status: http.StatusBadRequest, field: "plan",
		detail: fmt.Sprintf(format, args...)}
}
