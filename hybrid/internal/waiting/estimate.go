package waiting

import (
	"math"
	"math/bits"

	"github.com/jatah-io/jatah/hybrid/spec"
)

// Estimator has the settings of a limit that are needed to estimate a wait. With the zero value, only the order of the
// waiters is known.
type Estimator struct {
	count, per uint64 // the rate, in tokens and ns
	burst      uint64
	algorithm  string
}

// NewEstimator returns the Estimator for a limit with one rate and no parent.
func NewEstimator(s *spec.Compiled) Estimator {
	return Estimator{uint64(s.Rate.Count), uint64(s.Rate.Per), uint64(s.Capacity), s.Algorithm}
}

// earliest returns a lower bound for the time at which a waiter can pass. The head costs head tokens, and passes at
// headAt or later. behind is the cost of all waiters after the head, up to and including this one.
func (e Estimator) earliest(headAt int64, head, behind uint64) int64 {
	var missing uint64 // tokens that the key must gain after headAt
	switch e.algorithm {
	case spec.TokenBucket: // the bucket is empty when the head has passed, and refills at its rate
		missing = behind
	case spec.SlidingWindow, spec.SlidingLog, spec.FixedWindow, spec.AnchoredWindow:
		if head+behind <= e.burst { // a new window may let a burst pass
			return headAt
		}
		missing = head + behind - e.burst
	default:
		return headAt
	}
	refill := e.refillTime(missing)
	if refill == math.MaxInt64 {
		return math.MaxInt64
	}
	if e.algorithm == spec.FixedWindow {
		refill -= refill / 10 // some months are shorter than thirty days, and some days have 23 hours
	}
	return max(headAt, Add(headAt, refill)-1) // headAt is rounded up to a whole nanosecond
}

// refillTime returns the ns in which a key gains so many tokens, but at most math.MaxInt64.
func (e Estimator) refillTime(tokens uint64) int64 {
	hi, lo := bits.Mul64(tokens, e.per)
	if hi >= e.count { // the rate is 0, or the quotient has more than 64 bits
		return math.MaxInt64
	}
	ns, _ := bits.Div64(hi, lo, e.count)
	return int64(min(ns, math.MaxInt64))
}

// Add returns the sum of two times that are not negative, or math.MaxInt64 if it overflows.
func Add(a, b int64) int64 {
	if b > math.MaxInt64-a {
		return math.MaxInt64
	}
	return a + b
}
