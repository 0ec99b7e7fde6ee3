package judge

import (
	"cmp"
	"slices"

	"github.com/jatah-io/jatah/bucket"
)

// Admission is a request that passed. It was decided at some moment from Asked to Answered, in ns since 1970.
type Admission struct{ Asked, Answered, Cost int64 }

// Excess returns the deepest debt, in tokens, that the admissions have certainly left in one exact bucket.
// It looks at the moment of each answer. All that is answered by then counts from the moment of its question.
func Excess(rule *bucket.Rule, admissions []Admission) (worst float64) {
	open := slices.SortedFunc(slices.Values(admissions), func(a, b Admission) int {
		return cmp.Compare(a.Asked, b.Asked)
	})
	var answers []int64
	for _, a := range admissions {
		answers = append(answers, a.Answered)
	}
	slices.Sort(answers)
	var settled tally // all before open
	for _, now := range slices.Compact(answers) {
		for ; len(open) > 0 && open[0].Answered <= now; open = open[1:] {
			settled.add(rule, open[0])
		}
		all := settled
		all.Data = slices.Clone(all.Data)
		for i := 0; i < len(open) && open[i].Asked <= now; i++ {
			if open[i].Answered <= now {
				all.add(rule, open[i])
			}
		}
		worst = max(worst, all.forgiven-rule.Tokens(all.State, now))
	}
	return worst
}

// tally is an exact bucket whose debt has no bound.
type tally struct {
	bucket.State
	forgiven float64 // a rule bounds debts, but the tokens beyond that bound are excess too
}

func (t *tally) add(rule *bucket.Rule, a Admission) {
	want := rule.Tokens(t.State, a.Asked) - float64(a.Cost)
	t.State = rule.Charge(t.State, a.Asked, a.Cost)
	if want < 0 {
		t.forgiven += rule.Tokens(t.State, a.Asked) - want
	}
}
