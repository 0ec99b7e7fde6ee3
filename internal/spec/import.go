package spec

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/lib/errtext"
	"github.com/jatah-io/jatah/internal/lib/userinput"
	"github.com/jatah-io/jatah/model"
)

// FormatRequestQuota writes the quota of a request for an export: 10000/day, 10/s,burst=50, max=5, or "" for none.
func FormatRequestQuota(q Quota) string {
	text := strings.Join(convert.All(RatesOf(q), model.Rate.String), "+")
	if q.Burst != 0 {
		text += fmt.Sprint(",burst=", q.Burst)
	}
	if q.Max != 0 {
		text += fmt.Sprint(",max=", q.Max)
	}
	return strings.TrimPrefix(text, ",")
}

// ParseRequestQuota is the inverse of [FormatRequestQuota] for the limits that can be imported, which have no max.
func ParseRequestQuota(text string) (q Quota, err error) {
	report := func(field, problem string) { err = cmp.Or(err, errors.New(strings.TrimSpace(field+" "+problem))) }
	for _, option := range userinput.Options(text, []string{"burst"}, report) {
		var invalid error
		if option.Name == "burst" {
			q.Burst, invalid = userinput.ParseWhole(option.Value, 1)
		} else {
			q.Rates = append(q.Rates, model.Rate{})
			q.Rates[len(q.Rates)-1], invalid = model.ParseRate(option.Value)
		}
		if invalid != nil && !errors.Is(invalid, model.ErrRateRange) { // in a request, a huge count stands for unlimited
			report("", errtext.Message(invalid))
		}
	}
	return q, err
}

// CheckImport returns an error unless a count and a reset time describe all the state of a limit's keys, so that their
// usage can be imported. The error says what to change. rates is the number of the limit's rates.
func CheckImport(algorithm string, rates int, mode string) error {
	switch {
	case algorithm == "concurrency":
		return errors.New("it counts permits, not usage")
	case !slices.Contains([]string{"", "token_bucket", "leaky_bucket", "fixed_window", "anchored_window"}, algorithm):
		return fmt.Errorf("the algorithm %s depends on when each token was taken, which a row does not tell; "+
			"use fixed_window, anchored_window or token_bucket, or keep the usage with state_dir", algorithm)
	case rates > 1:
		return errors.New("a count has the usage of only one of its rates; give the quota a limit of its own")
	case mode == model.Split.String():
		return errors.New("in split mode, no node has all usage of a key; use another mode")
	}
	return nil
}

// CheckRestoreUsage is like [CheckImport] for a count that a program restores at each of its starts. That rules out
// buckets, whose usage shrinks while the program's count stays.
func CheckRestoreUsage(algorithm string, rates int, mode string) error {
	const advice = "use fixed_window or anchored_window for the quota, with any short rate as a separate limit, " +
		"or keep the usage with Config.StateDir"
	switch algorithm {
	case FixedWindow, AnchoredWindow, Concurrency:
	case "", TokenBucket, LeakyBucket:
		return errors.New("a bucket refills, so each call would charge the refilled tokens again; " + advice)
	default:
		return fmt.Errorf("the algorithm %s depends on when each token was taken, which a count does not tell; %s",
			algorithm, advice)
	}
	return CheckImport(algorithm, rates, mode)
}
