package definition

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/words"
)

// Plain returns an error's text without the package prefixes.
func Plain(err error) string {
	s := err.Error()
	for _, prefix := range []string{"jatah: ", "bucket: ", "clientip: ", "edge: ", "bad configuration: "} {
		s = strings.TrimPrefix(s, prefix)
	}
	return s
}

// ParseDuration reads a duration in the grammar of bucket.ParseDuration. It refuses one that is shorter than least.
func ParseDuration(s string, least time.Duration) (time.Duration, error) {
	d, err := bucket.ParseDuration(s)
	if err != nil {
		return 0, errors.New(Plain(err))
	}
	if d < least {
		return 0, fmt.Errorf("%s is too short: write %v or more", s, least)
	}
	return d, nil
}

// Probe validates a limit with only one field set, so that the error belongs to that field.
func Probe(l jatah.Limit) error {
	name := cmp.Or(l.Name, "probe")
	// Use the fastest rate by default. The refill time of a burst is checked later, with the real rate.
	l.Name, l.Rate = name, cmp.Or(l.Rate, jatah.PerSecond(bucket.MaxPerSecond))
	err := l.Validate()
	if err == nil {
		return nil
	}
	return errors.New(Verdict(err, name))
}

// Verdict returns an error of Validate without its prefix and the limit's name, which may be a placeholder.
func Verdict(err error, name string) string {
	text := Plain(err)
	if _, after, ok := strings.Cut(text, fmt.Sprintf("%q: ", name)); ok {
		text = strings.TrimPrefix(after, "bucket: ")
	}
	return strings.TrimPrefix(text, "bad definition: ")
}

// checkAlgorithm checks only the name. The algorithm's other fields may follow later.
func checkAlgorithm(name string) error {
	known := bucket.Algorithms()
	if slices.Contains(known, name) {
		return nil
	}
	if near := words.Nearest(name, known); near != "" {
		return fmt.Errorf("%q is not an algorithm: did you mean %q?", words.Shorten(name), near)
	}
	return fmt.Errorf("%q is not an algorithm; there are %s", words.Shorten(name), strings.Join(known, ", "))
}

func setRate(at func(*jatah.Limit) *jatah.Rate) func(*jatah.Limit, string) error {
	return func(l *jatah.Limit, v string) (err error) {
		*at(l), err = jatah.ParseRate(v)
		return err
	}
}

// setSpan returns a setter for a duration with a lower bound.
func setSpan(least time.Duration, at func(*jatah.Limit) *time.Duration) func(*jatah.Limit, string) error {
	return func(l *jatah.Limit, v string) (err error) {
		*at(l), err = ParseDuration(v, least)
		return err
	}
}
