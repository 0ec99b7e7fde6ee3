package bucket

import "time"

// Usage is what a key has used of one rate.
type Usage struct {
	Rate    Rate
	Limit   int64   // tokens of an unused key; a share reports those of the whole limit
	Used    int64   // may exceed Limit
	ResetAt Instant // when the usage has expired, or the fixed window ends; 0 if there is no such time
}

// ResetTime returns ResetAt in UTC, or the zero time.
func (u Usage) ResetTime() time.Time {
	if u.ResetAt == 0 {
		return time.Time{}
	}
	return u.ResetAt.Time().UTC()
}

// Usage returns the usage of each rate, in the order of Spec.Rates. Limit minus Remaining is no substitute: a key that
// has used 855 of 1000/day still has all tokens of 100/s.
func (r *Meter) Usage(s State, now Instant) []Usage {
	now = s.clock(now)
	all := make([]Usage, len(r.spec.Rates))
	for i, rate := range r.spec.Rates {
		a, part := r.rates[i], r.rates.part(s, i)
		u := Usage{Rate: rate}
		var full int64
		if rate.Count > 0 {
			full, u.Limit = capacity(a), capacity(r.whole.rates[i])
		}
		u.Used = max(0, full-a.level(part, now).whole)
		if reset := a.reset(part, now); reset > 0 && reset != Never {
			u.ResetAt = now.AddSat(reset)
		} else if f, ok := a.(*fixedWindow); ok {
			u.ResetAt = f.windows.end(now)
		}
		all[i] = u
	}
	return all
}

// Longest returns the usage of the first rate with the longest period, or the zero Usage if there are no rates.
func Longest(rates []Usage) (longest Usage) {
	for i, u := range rates {
		if i == 0 || u.Rate.Per > longest.Rate.Per {
			longest = u
		}
	}
	return longest
}
