package bucket

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/internal/lib/convert"
)

// singleBucket reports whether the limit is a bucket with one rate.
func (s *Spec) singleBucket() bool {
	switch s.Algorithm {
	case "", "token_bucket", "leaky_bucket", "burst_average":
		return len(s.Rates) == 1
	}
	return false
}

// WithRates returns the limit with other counts and the same shape. Each rate replaces the one with the same period,
// and the others stay. A single bucket accepts any one rate, and any limit accepts a rate of 0, which denies all.
// A burst belongs to the first rate, so it returns to its default if that rate is replaced.
//
// For a period that the limit lacks, the error suggests the equivalent rate.
func (s Spec) WithRates(rates []Rate) (Spec, error) {
	if len(s.Rates) == 0 || s.singleBucket() && len(rates) == 1 { // Compile rejects rates for concurrency
		s.Rates, s.Burst = rates, 0
		return s, nil
	}
	if s.singleBucket() {
		return Spec{}, specError("this limit has one rate; give one rate, or add the others to the limit itself")
	}
	s.Rates = slices.Clone(s.Rates)
	for n, rate := range rates {
		samePeriod := func(other Rate) bool { return other.Per == rate.Per }
		i := slices.IndexFunc(s.Rates, samePeriod)
		switch err := rate.Validate(); {
		case err != nil:
			return Spec{}, specError("rate %s: %w", rate, err)
		case slices.ContainsFunc(rates[:n], samePeriod):
			return Spec{}, specError("two rates are per %s; keep one", formatPer(rate.Per))
		case i < 0 && rate.Count != 0:
			return Spec{}, s.periodError(rate)
		}
		s.Rates[max(i, 0)].Count = rate.Count
		if i == 0 || rate.Count == 0 {
			s.Burst = 0
		}
		if rate.Count == 0 {
			break // a later rate must not undo the denial
		}
	}
	return s, nil
}

// periodError lists the periods of the limit, and suggests the equivalent of rate in the next longer one, or else in
// the longest.
func (s *Spec) periodError(rate Rate) error {
	// The zero Rate is 0/s.
	periods := convert.All(s.Rates, func(own Rate) time.Duration { return cmp.Or(own.Per, time.Second) })
	slices.Sort(periods)
	names := convert.All(periods, func(per time.Duration) string { return "per " + periodName(per) })
	longer, _ := slices.BinarySearch(periods, rate.Per)
	per := periods[min(longer, len(periods)-1)]
	count, rest := mul(uint64(rate.Count), uint64(per)).div(uint64(rate.Per))
	relation := "is"
	switch {
	case count == 0:
		count, relation = 1, "is less than"
	case rest != 0:
		relation = "is about"
	}
	equivalent := fmt.Sprintf("%d/%s", count, periodName(per))
	return specError("this limit counts %s; %s %s %s", strings.Join(names, " and "), rate, relation, equivalent)
}

// periodName is formatPer with whole words for the common periods. model.ParseRate reads both.
func periodName(per time.Duration) string {
	names := map[time.Duration]string{time.Second: "second", time.Minute: "minute", time.Hour: "hour", day: "day"}
	return cmp.Or(names[per], formatPer(per))
}
