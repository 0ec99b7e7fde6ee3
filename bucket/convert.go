package bucket

import "slices"

// Convert converts a state of the rule from into a state of r as of the time at, preserving its usage.
//
// Between rules of the same shape, each token keeps its window and age. Otherwise the usage counts as taken at the time
// at, and each rate inherits it from the old rate with the same period, or else from the one with the highest usage.
//
// Without keepDebt, usage is capped at the new capacity, which suits a redefined limit. A key that may switch back must
// keep its debt, or it would gain tokens on each round trip. The same holds for a share whose size changes.
func (r *Rule) Convert(s State, at int64, from *Rule, keepDebt bool) State {
	at = s.clock(at)
	if from.Reset(s, at) == 0 || r.spec.Max > 0 { // tokens are not permits
		return State{at, s.Data[:0]}
	}
	keepDebt = keepDebt || r.k != from.k
	sameShape := r.sameShape(from)
	return State{at, r.rates.rewrite(s, from.rates, func(i int, part State) []byte {
		to := r.rates[i]
		usage := from.usageFor(r.spec.Rates[i], s, at)
		switch {
		case !keepDebt && usage > capacity(to):
			usage = capacity(to)
		case sameShape:
			return carry(part, at, from.rates[i], to)
		}
		return to.charge(State{at, part.Data[:0]}, at, usage)
	})}
}

// sameShape reports whether two rules differ only in their counts, bursts and billing days.
// The period of a single bucket only sets its speed, so it may differ too.
func (r *Rule) sameShape(other *Rule) bool {
	a, b := &r.spec, &other.spec
	if a.Algorithm != b.Algorithm || a.Calendar != b.Calendar || a.Timezone != b.Timezone || a.BurstTime != b.BurstTime {
		return false
	}
	samePeriod := func(x, y Rate) bool { return x.Per == y.Per }
	return a.singleBucket() && b.singleBucket() || slices.EqualFunc(a.Rates, b.Rates, samePeriod)
}

// usageFor returns the usage of the rate with the same period as x, or else the highest usage of any rate.
func (r *Rule) usageFor(x Rate, s State, now int64) (highest int64) {
	for i, own := range r.spec.Rates {
		usage := capacity(r.rates[i]) - r.rates[i].level(r.rates.part(s, i), now).whole
		if own.Per == x.Per {
			return usage
		}
		highest = max(highest, usage)
	}
	return highest
}

// carry converts the state of one rate to another rate of the same shape. Only buckets use rate-dependent units. A
// window or log keeps its Data, including the end of a month that started on a different billing day.
func carry(s State, at int64, from, to algorithm) []byte {
	switch to := to.(type) {
	case *tokenBucket:
		old := from.(*tokenBucket)
		return writeDeficit(s.Data, old.deficit(s, at).scale(to.unit.n, old.unit.n))
	case *burstAverage:
		return to.adopt(s, at, from.(*burstAverage))
	}
	return to.charge(s, at, 0)
}
