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

// Plain is an error's text without the package prefixes: the place is what
// the reader of a configuration needs to see first.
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

// Probe asks the package that knows limits about one field alone, so that
// its verdict can be shown at that field's place.
func Probe(l jatah.Limit) error {
	name := cmp.Or(l.Name, "probe")
	// The fastest rate, unless there is one: whether a burst takes too long to fill is judged with the limit's own.
	l.Name, l.Rate = name, cmp.Or(l.Rate, jatah.PerSecond(bucket.MaxPerSecond))
	err := l.Validate()
	if err == nil {
		return nil
	}
	return errors.New(Verdict(err, name))
}

// Verdict is what Validate says of a limit, without the limit's name and the words before it: the place says which limit it is, and
// the name may be a stand-in.
func Verdict(err error, name string) string {
	text := Plain(err)
	if _, after, ok := strings.Cut(text, fmt.Sprintf("%q: ", name)); ok {
		text = strings.TrimPrefix(after, "bucket: ")
	}
	return strings.TrimPrefix(text, "bad definition: ")
}

// checkAlgorithm judges the name alone: what else an algorithm needs may stand further down.
func checkAlgorithm(name string) error {
	known := bucket.Algorithms()
	if slices.Contains(known, name) {
		return nil
	}
	if near := words.Nearest(name, known); near != "" {
		return fmt.Errorf("%q is no algorithm: did you mean %q?", words.Shorten(name), near)
	}
	return fmt.Errorf("%q is no algorithm; there are %s", words.Shorten(name), strings.Join(known, ", "))
}

func setRate(at func(*jatah.Limit) *jatah.Rate) func(*jatah.Limit, string) error {
	return func(l *jatah.Limit, v string) (err error) {
		*at(l), err = jatah.ParseRate(v)
		return err
	}
}

// setSpan takes a duration of at least so much.
func setSpan(least time.Duration, at func(*jatah.Limit) *time.Duration) func(*jatah.Limit, string) error {
	return func(l *jatah.Limit, v string) (err error) {
		*at(l), err = ParseDuration(v, least)
		return err
	}
}
