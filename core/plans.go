package core

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/jatah-io/jatah/internal/spec"
)

// LargestPlan returns the limiter for a request that may be that of any customer, such as a CORS preflight. It has the
// highest rate and the largest burst among l and the plans of its limit.
func LargestPlan(l *Limiter) *Limiter {
	root, _ := l.LookupPlan("")
	burst := l.Capacity()
	for _, name := range slices.Sorted(maps.Keys(root.Current().Plans)) { // so that equal plans do not take turns
		plan, ok := l.LookupPlan(name)
		if !ok { // it has just been removed
			continue
		}
		burst = max(burst, plan.Capacity())
		if CompareQuotas(plan, l) > 0 {
			l = plan
		}
	}
	if burst > l.Capacity() { // as in 5/min and 5000/day
		raised, _ := l.With(spec.Quota{Burst: burst}) // nil for a window, which has no burst of its own
		return cmp.Or(raised, l)
	}
	return l
}

// CompareQuotas orders two quotas of a limit by their sustained rate, and then by their capacity. The rate comes
// first, because a larger capacity gains a client one burst, while a higher rate gains it tokens forever.
func CompareQuotas(a, b *Limiter) int {
	return cmp.Or(cmp.Compare(sustainedRate(a), sustainedRate(b)), cmp.Compare(a.Capacity(), b.Capacity()))
}

// sustainedRate returns the lowest rate of a quota, in tokens per nanosecond.
func sustainedRate(l *Limiter) float64 {
	lowest := math.Inf(1)
	for _, rate := range spec.RatesOf(spec.DefaultQuota(*l.Current())) {
		lowest = min(lowest, float64(rate.Count)/float64(max(1, rate.Per)))
	}
	return lowest
}
