package bucket

// Convert turns a state of the rule from into a state of r, as of the time at. A key that is as new stays so.
//
// Without keepUsed, the limit has changed. Windows and logs keep what was used. Buckets keep their tokens, cut to a
// lower burst, so a raised burst gives nothing at once. Another algorithm counts what was used as used just now, up to
// its limit. Each of several rates goes on from the rate in the same place, and an added rate starts as new.
//
// With keepUsed, the key has changed its plan. Then buckets keep what was used too: a larger burst gives the difference
// at once, and a smaller one may leave a debt. That debt has no bound, or a key would gain by changing to and fro.
// An added rate starts with the most that any rate has used.
//
// If the billing day changes, what was used counts until the new billing day comes next.
func (r *Rule) Convert(s State, at int64, from *Rule, keepUsed bool) State {
	at = s.clock(at)
	if from.Reset(s, at) == 0 || r.spec.Max > 0 { // tokens are not permits
		return State{at, s.Data[:0]}
	}
	var most int64
	if keepUsed {
		for i, a := range from.rates {
			most = max(most, used(a, from.rates.part(s, i), at))
		}
	}
	return State{at, r.rates.rewrite(s, from.rates, func(i int, part State) []byte {
		if i >= len(from.rates) {
			return r.rates[i].charge(State{at, part.Data[:0]}, at, most)
		}
		return convert(part, at, from.rates[i], r.rates[i], keepUsed)
	})}
}

// used returns the tokens that count, rounded up.
func used(a algorithm, s State, now int64) int64 { return capacity(a) - a.level(s, now).whole }

// convert converts the state of one rate.
func convert(s State, at int64, from, to algorithm, keepUsed bool) []byte {
	switch to := to.(type) {
	case *tokenBucket:
		old, same := from.(*tokenBucket)
		keepUsed = keepUsed && !to.queue // a queue has no room for a debt
		switch {
		case same && keepUsed:
			return writeDeficit(s.Data, old.deficit(s, at).scale(to.unit, old.unit))
		case same:
			return writeDeficit(s.Data, to.keepTokens(old.deficit(s, at), old))
		case keepUsed:
			return writeDeficit(s.Data, to.units(used(from, s, at)))
		}
	case *fixedWindow:
		if old, same := from.(*fixedWindow); same {
			return to.adopt(s, at, old)
		}
	case *anchoredWindow:
		if old, same := from.(*anchoredWindow); same {
			return to.adopt(s, at, old)
		}
	case *slidingWindow:
		if old, same := from.(*slidingWindow); same && old.windows == to.windows {
			return to.write(s.Data, old.read(s, at))
		}
	case *slidingLog:
		if old, same := from.(*slidingLog); same {
			return to.adopt(s, at, old)
		}
	case *burstAverage:
		if old, same := from.(*burstAverage); same && old.slices == to.slices {
			return to.adopt(s, at, old)
		}
	}
	return to.charge(State{at, s.Data[:0]}, at, min(used(from, s, at), capacity(to)))
}
