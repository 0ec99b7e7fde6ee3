package middleware

import (
	"sync"

	"github.com/jatah-io/jatah/internal/node"
)

// union returns a match whose rule is a copy of the first match's, with the limits and keys of all matches. A limit
// and key that several variants share is charged once, unless a single rule lists it twice.
func (q *Request) union(all []match) match {
	merged := *all[0].rule
	merged.compiledLimits = compiledLimits{}
	merged.Limits = nil
	var takes []Taken

	type limitKey struct{ limit, key string }
	indexes := map[limitKey][]int{} // into takes
	costs := map[*RuleLimit]Cost{}
	for _, m := range all {
		seen := map[limitKey]int{}
		for i, t := range m.takes {
			original := &m.rule.Limits[i]
			l, ok := q.set.lookup(original)
			if !ok {
				l = m.rule.limiters[i] // price will report that the limit is gone
			}
			if costs[original].tokens == nil {
				costs[original] = q.costOnce(&original.Cost, l)
			}
			rl := *original
			rl.Cost = costs[original]

			k := limitKey{t.Name, t.Key}
			if seen[k] < len(indexes[k]) {
				merged.Limits[indexes[k][seen[k]]].tighten(rl)
				merged.needsResponse = merged.needsResponse || rl.settlesLate()
			} else {
				indexes[k] = append(indexes[k], len(takes))
				merged.add(rl, l)
				takes = append(takes, t)
			}
			seen[k]++
		}
	}
	return match{rule: &merged, takes: takes}
}

// costOnce memoizes the cost of this request, because computing it may itself iterate over all variants.
func (q *Request) costOnce(cost *Cost, l *node.Limiter) Cost {
	once := sync.OnceValues(func() (int64, error) { return q.price(*cost, l) })
	return CostFunc(func(*Request) (int64, error) { return once() })
}

// tighten merges another charge to the same limit and key into rl. The request pays the higher cost, and counts if it
// counts for either. The plan remains that of rl.
func (rl *RuleLimit) tighten(other RuleLimit) {
	cost, otherCost := rl.Cost.tokens, other.Cost.tokens
	counts, otherCounts := rl.Counts, other.Counts
	rl.Cost.tokens = func(q *Request) (int64, error) {
		a, err := cost(q)
		if err != nil {
			return 0, err
		}
		b, err := otherCost(q)
		return max(a, b), err
	}
	if len(rl.After) == 0 {
		rl.After = other.After
	}
	rl.Counts = nil
	if counts != nil && otherCounts != nil {
		rl.Counts = func(status int) bool { return counts(status) || otherCounts(status) }
	}
}
