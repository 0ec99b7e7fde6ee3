package overrides

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jatah-io/jatah/core/inspector/display"
	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/spec"
)

// PlanUse counts, for each plan of a limit, the keys whose overrides name it. A prefix or a network counts as one key.
type PlanUse map[string]int

// PlanUse reads the overrides of a limit that have not ended, including the displaced ones.
func (l *Lister) PlanUse(limit string) PlanUse {
	use, now := PlanUse{}, time.Now()
	for _, entry := range l.parts.Overrides.Of(limit) {
		counted := "" // a key counts once, even if both its overrides name the plan
		for o := range entry.InForce(now).Both() {
			if o.Plan != "" && o.Plan != counted {
				use[o.Plan]++
				counted = o.Plan
			}
		}
	}
	return use
}

// MissingFrom returns the part of u whose plans a definition lacks.
func (u PlanUse) MissingFrom(definition *spec.Spec) PlanUse {
	missing := maps.Clone(u)
	for plan := range definition.Plans {
		delete(missing, plan)
	}
	return missing
}

// String returns, for example, `the plan "gold" (2 keys)`.
func (u PlanUse) String() string {
	describe := func(plan string) string { return fmt.Sprintf("%q (%s)", plan, display.Plural(u[plan], "key")) }
	all := convert.All(slices.Sorted(maps.Keys(u)), describe)
	if len(all) == 1 {
		return "the plan " + all[0]
	}
	return "the plans " + display.List(all)
}

// KeepPlansAdvice says how to remove a plan that is in use.
const KeepPlansAdvice = "keep the plan until you have given those keys another one with `jatah override`, or removed " +
	"their overrides"
