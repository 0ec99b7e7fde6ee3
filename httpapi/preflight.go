package httpapi

import (
	"cmp"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/core"
	"github.com/jatah-io/jatah/internal/spec"
)

// fitPreflight returns the limiter for a take that pays for a CORS preflight, and lowers its cost to what can pass.
// A preflight cannot say whose it is, so it gets the largest plan. If it could never be paid for, one that failed would
// lock out its address for good.
func (t *take) fitPreflight(l *core.Limiter) *core.Limiter {
	l = core.LargestPlan(l)
	if l.Capacity() == 0 {
		daily, _ := l.With(spec.Quota{Rate: jatah.PerDay(1)}) // nil if the quota does not fit the limit
		l = cmp.Or(daily, l)
	}
	t.cost = min(t.cost, max(1, l.Capacity()))
	return l
}
