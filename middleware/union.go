package middleware

import (
	"slices"
	"sync"

	"github.com/jatah-io/jatah"
)

// charge is a use with its key in one variant.
type charge struct {
	use     RuleLimit
	key     string
	limiter *jatah.Limiter
}

// union returns the first match, extended by the uses of the others. Its rule serves this request only.
func (q *Request) union(all []match) match {
	variants := q.charges(all)
	charges, shared := q.mergeWithParents(variants)
	first := all[0].rule
	r := *first
	r.clearUses()
	r.listsParents = shared
	takes := make([]Taken, len(charges))
	for i, c := range charges {
		r.add(c.use, c.limiter)
		takes[i] = Taken{Name: c.use.Limit, Key: c.key}
	}
	if first.candidates != nil {
		r.candidates = make([][]*candidate, len(charges))
		copy(r.candidates, first.candidates)
	}
	return match{rule: &r, takes: takes}
}

// charges returns the charges of each match. A use computes its cost once for all its keys, because a cost may go
// through all variants itself.
func (q *Request) charges(all []match) [][]charge {
	costs := map[*RuleLimit]Cost{}
	variants := make([][]charge, len(all))
	for n, m := range all {
		for i, t := range m.takes {
			u := &m.rule.Limits[i]
			l, ok := q.set.node.Lookup(u.Limit)
			if !ok {
				l = m.rule.limiters[i] // price will report that the limit is gone
			}
			if costs[u] == nil {
				costs[u] = q.costOnce(u.Cost, l)
			}
			c := charge{use: *u, key: t.Key, limiter: l}
			c.use.Cost = costs[u]
			variants[n] = append(variants[n], c)
		}
	}
	return variants
}

// costOnce returns a Cost that remembers the cost of this request.
func (q *Request) costOnce(cost Cost, l *jatah.Limiter) Cost {
	once := sync.OnceValues(func() (int64, error) { return q.price(cost, l) })
	return func(*Request) (int64, error) { return once() }
}

// mergeWithParents is merge. A take-all charges a parent once for each child. So if variants share a parent, the result
// lists all parents as charges of their own, and shared is true.
func (q *Request) mergeWithParents(variants [][]charge) (_ []charge, shared bool) {
	children := merge(variants)
	apart := q.withParents(children)
	if len(apart) == len(children) {
		return children, false
	}
	whole := make([][]charge, len(variants))
	for n, charges := range variants {
		whole[n] = q.withParents(charges)
	}
	if together := merge(whole); len(together) < len(apart) {
		return together, true
	}
	return children, false
}

// withParents returns the charges, followed by those that they cause at their parents.
func (q *Request) withParents(charges []charge) []charge {
	all := slices.Clip(charges)
	for _, child := range charges {
		c := child
		for range jatah.MaxParents {
			name := c.limiter.LimitFor(c.key).Parent
			if name == "" {
				break
			}
			c.use.Limit = name
			c.use.Plan = nil
			c.use.Quota = nil
			c.key = name // the key of a parent is its name
			parent, ok := q.set.node.Lookup(name)
			if !ok {
				all = append(all, c) // price will report that the limit is gone
				break
			}
			c.limiter = parent
			all = append(all, c)
		}
	}
	return all
}

// merge joins the charges of several variants, so that they pay once for a limit and key. One variant may use a key
// twice, and then pays twice. The charges of the first variant keep their places.
func merge(variants [][]charge) (all []charge) {
	type limitKey struct{ limit, key string }
	places := map[limitKey][]int{} // in all
	for _, charges := range variants {
		seen := map[limitKey]int{}
		for _, c := range charges {
			k := limitKey{c.use.Limit, c.key}
			if seen[k] < len(places[k]) {
				same := &all[places[k][seen[k]]]
				same.use = stricter(same.use, c.use)
			} else {
				places[k] = append(places[k], len(all))
				all = append(all, c)
			}
			seen[k]++
		}
	}
	return all
}

// stricter joins two uses of one limit and key, so that the request pays once. It pays the higher cost, and counts if
// it counts for either. The plan is that of a.
func stricter(a, b RuleLimit) RuleLimit {
	a.Cost = Max(a.Cost, b.Cost)
	if len(a.After) == 0 {
		a.After = b.After
	}
	first, second := a.Counts, b.Counts
	a.Counts = nil
	if first != nil && second != nil {
		a.Counts = func(status int) bool { return first(status) || second(status) }
	}
	return a
}
