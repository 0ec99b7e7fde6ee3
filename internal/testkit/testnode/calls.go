package testnode

import (
	"slices"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/lib/convert"
)

// A Call is a request that has been decided.
type Call struct {
	jatah.Decision
	Began time.Time
	Took  time.Duration // in virtual time, this is 0 unless the request has waited for the network
}

// Calls are in the order of their ends.
type Calls []Call

// Count returns the number of calls that meet a condition.
func (calls Calls) Count(meets func(Call) bool) (n int) {
	for _, c := range calls {
		if meets(c) {
			n++
		}
	}
	return n
}

// Allowed counts the calls that have passed.
func (calls Calls) Allowed() int { return calls.Count(func(c Call) bool { return c.OK }) }

// Denied counts the calls that have not passed, even if the reason is an error.
func (calls Calls) Denied() int { return len(calls) - calls.Allowed() }

// Failed counts the calls with an error.
func (calls Calls) Failed() int { return calls.Count(func(c Call) bool { return c.Err != nil }) }

// From counts the calls that a source has decided.
func (calls Calls) From(source jatah.Source) int {
	return calls.Count(func(c Call) bool { return c.Source == source })
}

// ByFallback counts the calls that any kind of fallback has decided.
func (calls Calls) ByFallback() int {
	return len(calls) - calls.From(jatah.SourceLocal) - calls.From(jatah.SourceOwner)
}

// Waited counts the calls that have taken any time.
func (calls Calls) Waited() int { return calls.SlowerThan(0) }

// SlowerThan counts the calls that have taken longer than d.
func (calls Calls) SlowerThan(d time.Duration) int {
	return calls.Count(func(c Call) bool { return c.Took > d })
}

// Percent returns a count as a percentage of all calls.
func (calls Calls) Percent(count int) float64 { return 100 * float64(count) / float64(len(calls)) }

// Longest returns the time of the slowest call. There must be a call.
func (calls Calls) Longest() time.Duration { return slices.Max(calls.times()) }

// Median returns the time of the median call. There must be a call.
func (calls Calls) Median() time.Duration {
	return slices.Sorted(slices.Values(calls.times()))[len(calls)/2]
}

func (calls Calls) times() []time.Duration {
	return convert.All(calls, func(c Call) time.Duration { return c.Took })
}
