package spec

import (
	"errors"
	"fmt"
	"slices"
)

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
	case mode == Split.String():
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
