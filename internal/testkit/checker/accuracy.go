package checker

import (
	"cmp"
	"slices"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// Accuracy compares takes with what an exact limiter would have answered, and excuses nothing. No rule bounds these
// numbers for one key, so a test sums them up over fixed seeds, and compares the sums with a budget.
type Accuracy struct {
	Within, Denied int // takes of keys that have kept to their limit, and those of them that were not allowed
	Beyond, Passed int // takes beyond the limit, and those of them that were allowed
}

// Add adds the takes of a history that has only takes, and whose Least is its exact rule. counts selects the takes.
// The exact limiter is charged only for takes that both have allowed, so one mistake does not count again and again.
func (a *Accuracy) Add(h *History, counts func(*Call) bool) {
	var exact bucket.State
	exceeded := false                        // from then on, nodes may repeat denials
	decided := func(c *Call) time.Duration { // as early as can be, unless that could make a denial false
		if c.admitted() {
			return c.From
		}
		return c.To
	}
	byDecision := func(a, b *Call) int { return cmp.Compare(decided(a), decided(b)) }
	for _, c := range slices.SortedStableFunc(slices.Values(h.Calls), byDecision) {
		now := h.Epoch.Add(decided(c))
		asked, wrong := &a.Within, &a.Denied
		fits := h.Least.Remaining(exact, now) >= c.Tokens
		if !fits {
			asked, wrong, exceeded = &a.Beyond, &a.Passed, true
		}
		if c.Kind == Take && fits != exceeded && counts(c) {
			if *asked++; c.admitted() != fits {
				*wrong++
			}
		}
		if c.admitted() && fits {
			exact = h.Least.Charge(exact, now, c.Tokens)
		}
	}
}

// Include adds the takes of another sum.
func (a *Accuracy) Include(b Accuracy) {
	*a = Accuracy{a.Within + b.Within, a.Denied + b.Denied, a.Beyond + b.Beyond, a.Passed + b.Passed}
}

// DeniedPercent is the part of the takes within the limit that were not allowed.
func (a *Accuracy) DeniedPercent() float64 {
	return 100 * float64(a.Denied) / float64(max(1, a.Within))
}

// PassedPercent is the part of the takes beyond the limit that were allowed.
func (a *Accuracy) PassedPercent() float64 {
	return 100 * float64(a.Passed) / float64(max(1, a.Beyond))
}
