package judge

import (
	"cmp"
	"slices"

	"github.com/jatah-io/jatah/bucket"
)

// Admission is a request that passed. It was decided at some moment from Asked to Answered, in ns since 1970.
type Admission struct{ Asked, Answered, Cost int64 }

// Excess returns the deepest debt, in tokens, that the admissions leave in one exact bucket.
// Each counts as soon as it has been asked for and fits, and at the latest when it is answered.
func Excess(rule *bucket.Rule, admissions []Admission) (worst float64) {
	coming := slices.SortedFunc(slices.Values(admissions), func(a, b Admission) int {
		return cmp.Compare(a.Asked, b.Asked)
	})
	var open []Admission // the most urgent first
	var state bucket.State
	var now, forgiven int64 // a rule bounds debts, but the tokens beyond that bound are excess too
	for len(coming)+len(open) > 0 {
		var at int64
		if len(open) > 0 {
			at = now + min(open[0].Answered-now, int64(rule.Wait(state, now, open[0].Cost)))
		}
		if len(coming) > 0 && (len(open) == 0 || coming[0].Asked <= at) {
			now, open, coming = coming[0].Asked, append(open, coming[0]), coming[1:]
			slices.SortFunc(open, func(a, b Admission) int { return cmp.Compare(a.Answered, b.Answered) })
			continue
		}
		want := rule.Remaining(state, at) - open[0].Cost
		now, state, open = at, rule.Charge(state, at, open[0].Cost), open[1:]
		forgiven += rule.Remaining(state, now) - want
		worst = max(worst, float64(forgiven)-rule.Tokens(state, now))
	}
	return worst
}
