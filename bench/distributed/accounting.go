package distributed

import (
	"slices"
	"time"
)

// account compares the admissions of a flood with its limit. Make it with accountOf.
type account struct {
	admitted      int
	bound         float64       // what the limit may admit in the time of the flood: burst + rate*t
	overAdmission float64       // the most tokens admitted above burst + rate*t in any interval
	length        time.Duration // from before the first question until after the last answer
}

// ratio returns the admitted tokens divided by the bound.
func (a account) ratio() float64 { return float64(a.admitted) / a.bound }

// accountOf takes the times at which callers were told of an admission, counted from the start of the flood.
//
// The length covers all requests and answers, so an exact limiter never exceeds the bound. The over-admission uses the
// times of the answers. An answer that is late by d can therefore add up to rate*d.
func accountOf(r rule, length time.Duration, admissions []time.Duration) account {
	a := account{admitted: len(admissions), length: length}
	a.bound = float64(r.burst) + r.perSecond()*length.Seconds()
	// An exact bucket refills by the rule and may go below zero. Its deepest debt is the over-admission.
	tokens := float64(r.burst)
	var at time.Duration
	for _, now := range slices.Sorted(slices.Values(admissions)) {
		tokens = min(float64(r.burst), tokens+r.perSecond()*(now-at).Seconds()) - 1
		at = now
		a.overAdmission = max(a.overAdmission, -tokens)
	}
	return a
}
