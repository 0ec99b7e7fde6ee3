package checker

import (
	"cmp"
	"slices"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/lib/clock"
)

// Admission is an admitted request. It was decided between Sent and Done, in nanoseconds since the Unix epoch.
type Admission struct{ Sent, Done, Cost int64 }

// OverAdmission returns the largest debt, in tokens, that the admissions must have caused in a reference bucket. At the
// time of each response, it charges every completed request as of the time it was sent.
func OverAdmission(rule *bucket.Meter, admissions []Admission) (worst float64) {
	open := slices.SortedFunc(slices.Values(admissions), func(a, b Admission) int {
		return cmp.Compare(a.Sent, b.Sent)
	})
	var answers []int64
	for _, a := range admissions {
		answers = append(answers, a.Done)
	}
	slices.Sort(answers)
	var settled tally // all before open
	for _, now := range slices.Compact(answers) {
		for ; len(open) > 0 && open[0].Done <= now; open = open[1:] {
			settled.add(rule, open[0])
		}
		all := settled
		all.Data = slices.Clone(all.Data)
		for i := 0; i < len(open) && open[i].Sent <= now; i++ {
			if open[i].Done <= now {
				all.add(rule, open[i])
			}
		}
		worst = max(worst, all.forgiven-rule.Tokens(all.State, clock.Instant(now)))
	}
	return worst
}

// tally is a reference bucket whose debt has no bound.
type tally struct {
	bucket.State
	forgiven float64 // a rule bounds debts, but the tokens beyond that bound are over-admission too
}

func (t *tally) add(rule *bucket.Meter, a Admission) {
	want := rule.Tokens(t.State, clock.Instant(a.Sent)) - float64(a.Cost)
	t.State = rule.Charge(t.State, clock.Instant(a.Sent), a.Cost)
	if want < 0 {
		t.forgiven += rule.Tokens(t.State, clock.Instant(a.Sent)) - want
	}
}
