package spec

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/errtext"
	"github.com/jatah-io/jatah/internal/words"
)

// Anybody who may take can write a definition. These bounds keep such a caller from holding memory for years.
const (
	MaxText        = 256 // bytes
	maxInlineRates = 8
	maxInlineTime  = 70 * 24 * time.Hour // for which a use counts
)

// Parse reads a definition in one line, such as "100/min,burst=20". The Name of the result is the canonical
// spelling. The error wraps ErrLimit.
func Parse(text string) (Spec, error) {
	s, err := readOptions(text)
	if err != nil {
		return Spec{}, err
	}
	s.Name = text
	s.normalize()
	if err := s.validateSettings(); err != nil {
		return Spec{}, err
	}
	c, _ := Compile(s) // s has been checked
	s.Name = s.canonical(c.Rule)
	switch {
	case c.countsFor() > maxInlineTime:
		return Spec{}, textError(text, "", "a use would count for more than 70 days: define such a limit under a name")
	case s.MaxLog > bucket.DefaultMaxLog:
		return Spec{}, tooManyError(text, "max_log", bucket.DefaultMaxLog)
	case len(s.Name) > MaxText: // answers show this spelling, and callers may send it back
		return Spec{}, textError(text, "",
			fmt.Sprintf("written in full, it has more than %d characters: define it under a name", MaxText))
	}
	return s, nil
}

// countsFor returns the longest time for which a key remembers one use.
func (c *Compiled) countsFor() time.Duration {
	switch {
	case c.permits():
		return c.TTL
	case c.Rule.DenyAll():
		return 0
	}
	return c.Rule.Retention()
}

// readOptions fills a Spec from a text. It returns the first mistake.
func readOptions(text string) (s Spec, err error) {
	report := func(option, problem string) {
		if err == nil {
			err = textError(text, option, problem)
		}
	}
	if len(text) > MaxText || strings.ContainsFunc(text, unfitForHeader) {
		report("", fmt.Sprintf(`write at most %d ASCII characters, without " \ and ;`, MaxText))
		return s, err
	}
	fields := s.fields()
	for _, option := range words.Options(text, slices.Sorted(maps.Keys(fields)), report) {
		if err := setField(fields[option.Name], option.Value); err != nil {
			report(option.Name, errtext.Plain(err))
		}
	}
	switch {
	case err != nil: // report has set it
		return s, err
	case len(s.rates()) == 0 && !s.permits():
		return s, textError(text, "", "the rate is missing: begin with it, as in 100/min,burst=20")
	case len(s.Rates) > maxInlineRates:
		return s, tooManyError(text, "rates", maxInlineRates)
	}
	return s, nil
}

// unfitForHeader reports whether a character cannot stand in an HTTP header, where the name of a limit goes.
func unfitForHeader(r rune) bool { return r < ' ' || r > '~' || strings.ContainsRune(`"\;`, r) }

// textError describes a mistake in a definition. option is "" if the mistake belongs to no single option.
func textError(text, option, problem string) error {
	if option != "" {
		problem = option + ": " + problem
	}
	return errtext.With(fmt.Errorf("%w %.80q: %s", ErrLimit, text, problem), problem)
}

func tooManyError(text, option string, most int) error {
	return textError(text, option, fmt.Sprintf("for more than %d, define the limit under a name", most))
}

// fields has a pointer for each option of a definition.
func (s *Spec) fields() map[string]any {
	return map[string]any{
		"rate": &s.Rate, "rates": &s.Rates, "burst": &s.Burst, "algorithm": &s.Algorithm,
		"mode": &s.Mode, "overshoot": &s.Overshoot, "fallback": &s.Fallback, "dry_run": &s.DryRun,
		"calendar": &s.Calendar, "timezone": &s.Timezone, "billing_day": &s.BillingDay,
		"queue": &s.Queue, "max_wait": &s.MaxWait,
		"burst_rate": &s.BurstRate, "burst_threshold": &s.BurstThreshold, "burst_time": &s.BurstTime,
		"max_log": &s.MaxLog, "max": &s.Max, "ttl": &s.TTL, "parent": &s.Parent, "costs": &s.Costs,
	}
}

// setField parses a text into the field that the pointer stands for.
func setField(field any, text string) (err error) {
	if text == "" {
		return errors.New("the value is missing")
	}
	switch f := field.(type) {
	case *string:
		*f = text
	case *bool:
		*f, err = words.ParseBool(text)
	case *int64:
		*f, err = words.ParseWhole(text, 1)
	case *int:
		n, err := words.ParseWhole(text, 1)
		*f = int(min(n, 1<<30))
		return err
	case *float64:
		*f, err = strconv.ParseFloat(text, 64)
		if err != nil {
			return fmt.Errorf("%q is not a number: write a fraction, such as 0.1", text)
		}
	case *time.Duration:
		*f, err = bucket.ParseDuration(text)
	case *bucket.Rate:
		*f, err = bucket.ParseRate(text)
	case *[]bucket.Rate:
		rate, err := bucket.ParseRate(text)
		*f = append(*f, rate)
		return err
	case *Mode:
		err = f.UnmarshalText([]byte(text))
	case *Fallback:
		err = f.UnmarshalText([]byte(text))
	case *map[string]int64:
		*f, err = words.Costs(text)
	}
	return err
}

// canonical writes a definition with its options in a fixed order, and without those that have their default.
// The text names the limit's records on all nodes and in state files, so its form must not change.
func (s *Spec) canonical(rule *bucket.Rule) string {
	text := rule.String()
	add := func(set bool, name string, value any) {
		if set {
			text += fmt.Sprintf(",%s=%v", name, value)
		}
	}
	var routes []string
	for _, route := range slices.Sorted(maps.Keys(s.Costs)) {
		routes = append(routes, fmt.Sprintf("%s:%d", route, s.Costs[route]))
	}
	add(s.TTL != 0 && s.TTL != DefaultTTL, "ttl", s.TTL)
	add(s.Mode != Hybrid, "mode", s.Mode)
	add(s.Overshoot != 0, "overshoot", s.Overshoot)
	add(s.Fallback != FallbackShare, "fallback", s.Fallback)
	add(s.DryRun, "dry_run", true)
	add(s.Parent != "", "parent", s.Parent)
	add(len(routes) > 0, "costs", strings.Join(routes, "|"))
	return strings.ReplaceAll(text, "µ", "u")
}

// normalize removes the differences between definitions that decide alike: the order of rates, and written defaults.
func (s *Spec) normalize() {
	if s.Timezone == "UTC" && s.Calendar != "" {
		s.Timezone = ""
	}
	if s.MaxLog == bucket.DefaultMaxLog && s.Algorithm == SlidingLog {
		s.MaxLog = 0
	}
	if s.Mode == Strict && s.queues() { // a queue is strict anyway
		s.Mode = Hybrid
	}
	sortable := s.Rates
	hasOwnBurst := len(s.Rates) > 0 && s.Burst != 0 && s.Burst != s.Rates[0].Count
	if hasOwnBurst {
		sortable = s.Rates[1:] // the burst belongs to the first rate
	} else if len(s.Rates) > 1 {
		s.Burst = 0
	}
	slices.SortFunc(sortable, func(a, b bucket.Rate) int {
		return cmp.Or(cmp.Compare(a.Per, b.Per), cmp.Compare(a.Count, b.Count))
	})
}

// CheckRequested validates the definition that results from applying a per-request quota to base. Like a definition
// in a request, it must not let a caller pin memory for long. Both definitions must be valid.
func CheckRequested(base, requested Spec) error {
	before, _ := Compile(base)
	after, _ := Compile(requested)
	if after.countsFor() > max(maxInlineTime, before.countsFor()) {
		return base.errorf("a use would count for more than 70 days, and for longer than under the limit; " +
			"define a plan for them")
	}
	return nil
}
