package cli

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/jatah-io/jatah/internal/spec"
)

// describeLimit prints a valid limit with its defaults, and one line for each plan, override and cost.
func describeLimit(w io.Writer, l spec.Spec) {
	l = l.WithDefaults()
	l.Burst = l.BurstSize()
	fmt.Fprintf(w, "limit %s: %s\n", l.Name, spec.Describe(l))
	for _, name := range slices.Sorted(maps.Keys(l.Plans)) {
		under, _ := l.Under(l.Plans[name])
		fmt.Fprintf(w, "  plan %s: %s\n", name, spec.DescribeQuota(&under))
	}
	for _, o := range l.Overrides {
		whom := fmt.Sprintf("key %q", o.Key)
		if o.Prefix != "" {
			whom = fmt.Sprintf("keys that begin with %q", o.Prefix)
		}
		fmt.Fprintf(w, "  %s: %s\n", whom, cmp.Or(spec.Describe(o), "the limit's own"))
	}
	for _, route := range slices.Sorted(maps.Keys(l.Costs)) {
		fmt.Fprintf(w, "  route %q: cost %d\n", route, l.Costs[route])
	}
}
