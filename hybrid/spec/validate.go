package spec

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/costs"
	"github.com/jatah-io/jatah/internal/errtext"
)

// MaxBurst leaves room for debts and sums in whole tokens that a float64 holds exactly.
const MaxBurst = 1 << 50

// RateAndRates is the message for a quota that sets both Rate and Rates.
const RateAndRates = "rate and rates are both given; write all of them in rates"

var (
	limitNamePattern = regexp.MustCompile(`^[A-Za-z0-9_.\-/:]{1,64}$`)
	planNamePattern  = regexp.MustCompile(`^[A-Za-z0-9_.\-]{1,64}$`)
)

// Validate returns an error that wraps ErrLimit (jatah.ErrLimit) if the definition is wrong. It cannot see the other
// limits: jatah.CheckLimits also checks the chain of parents.
func (s Spec) Validate() error {
	if !limitNamePattern.MatchString(s.Name) {
		return limitError("the name %.80q must be 1 to 64 characters out of letters, "+
			"digits and _.-/: without spaces", s.Name)
	}
	if isRate(s.Name) {
		return limitError("the name %q reads as a rate; choose another name, "+
			"or use this text in requests without defining it", s.Name)
	}
	return s.validateSettings()
}

func isRate(text string) bool {
	_, err := bucket.ParseRate(text)
	return err == nil
}

// limitError returns an error about a limit's name. It wraps ErrLimit.
func limitError(format string, args ...any) error {
	problem := fmt.Sprintf(format, args...)
	return errtext.With(fmt.Errorf("%w: %s", ErrLimit, problem), problem)
}

// errorf returns an error that wraps ErrLimit and names the limit. Its plain text has only the reason.
func (s *Spec) errorf(format string, args ...any) error {
	reason := errtext.Errorf(format, args...)
	return errtext.With(fmt.Errorf("%w %q: %w", ErrLimit, s.Name, reason), errtext.Plain(reason))
}

// validateSettings is Validate for a limit of any name. Inline limits and throttles have names that no user can give.
func (s Spec) validateSettings() error {
	if err := s.validateOwn(); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(s.Plans)) {
		if !planNamePattern.MatchString(name) {
			return s.errorf("the plan name %.80q must be 1 to 64 characters out of letters, digits and _.-", name)
		}
		plan := s.Plans[name]
		_, err := s.Under(plan)
		if plan.IsZero() {
			err = s.errorf("the plan changes nothing; give it a rate, or a max for the algorithm concurrency")
		}
		if err != nil {
			return errtext.Errorf("%w (in plan %q)", err, name)
		}
	}
	if err := s.validateOverrides(); err != nil {
		return err
	}
	largest := s.Capacity()
	for under := range Variants(&s) {
		largest = max(largest, under.Capacity())
	}
	if err := costs.Check(s.Costs, largest); err != nil {
		return s.errorf("%w", err)
	}
	return nil
}

// validateOwn checks all fields but Name, Plans, Overrides and Costs.
func (s Spec) validateOwn() error {
	s = s.withOwnDefaults()
	if err := cmp.Or(s.validateAmounts(), s.validateParent()); err != nil {
		return err
	}
	if _, err := Compile(s); err != nil {
		return s.errorf("%w", err)
	}
	isFraction := s.Overshoot >= 0 && s.Overshoot <= 1 // false for NaN
	switch {
	case int(s.Mode) >= len(modes.Names):
		return s.errorf("mode %d does not exist", s.Mode)
	case int(s.Fallback) >= len(fallbacks.Names):
		return s.errorf("fallback %d does not exist", s.Fallback)
	case !isFraction:
		return s.errorf("overshoot is %v; it must be a fraction of the burst, from 0 to 1", s.Overshoot)
	case !s.permits() && s.TTL != 0:
		return s.errorf("ttl is %v; only the algorithm concurrency has a ttl, so leave it out", s.TTL)
	case s.permits() && s.TTL < time.Millisecond:
		return s.errorf("ttl is %v; a permit lives for at least 1ms", s.TTL)
	case s.permits() && s.Overshoot != 0:
		return s.errorf("overshoot has no meaning for concurrency; leave it out")
	}
	return nil
}

// validateAmounts finds the common mistakes in rates and burst, for which it has better advice than package bucket.
func (s *Spec) validateAmounts() error {
	rates := s.rates()
	deniesAll := slices.ContainsFunc(rates, func(rate bucket.Rate) bool { return rate.Count == 0 })
	switch {
	case len(rates) == 0 && !s.permits() && s.Max != 0:
		return s.errorf("the rate is missing; max has a meaning only for the algorithm concurrency")
	case len(rates) == 0 && !s.permits():
		return s.errorf("the rate is missing; set one, or a rate of 0 per second to deny all")
	case deniesAll && s.Burst > 0:
		return s.errorf("a rate of 0 denies everything, so the burst of %d is never used; "+
			"leave the burst out to deny all, or give a quota a slow rate such as %d/year", s.Burst, s.Burst)
	case len(s.Rates) > 0 && s.Rate != (bucket.Rate{}):
		return s.errorf(RateAndRates)
	case !s.isPlainBucket():
		return nil
	}
	if err := s.Rate.Validate(); err != nil {
		return s.errorf("%w", err)
	}
	switch {
	case !deniesAll && s.Burst < 1:
		return s.errorf("burst is %d; it must be at least 1", s.Burst)
	case s.Burst < 0 || s.Burst > MaxBurst:
		return s.errorf("burst is %d; it must be between 0 and %d", s.Burst, int64(MaxBurst))
	}
	return nil
}

func (s *Spec) validateParent() error {
	if s.Parent == "" {
		return nil
	}
	if s.permits() {
		return s.errorf("a limit of algorithm concurrency has no parent: permits are not tokens")
	}
	isName := limitNamePattern.MatchString(s.Parent) && !isRate(s.Parent)
	if !isName || s.Parent == s.Name {
		return s.errorf("the parent %.80q must be the name of another limit", s.Parent)
	}
	return nil
}

// validateOverrides checks the overrides of a definition. One that has only its keys gives them the limit's quota.
func (s *Spec) validateOverrides() error {
	type target struct{ key, prefix string }
	seen := make(map[target]bool, len(s.Overrides))
	for _, o := range s.Overrides {
		hasKey, hasPrefix := o.Key != "", o.Prefix != ""
		text := cmp.Or(o.Key, o.Prefix)
		switch {
		case hasKey == hasPrefix:
			return s.errorf("an override is for a key or for a prefix; give one of them")
		case o.Block || !o.Until.IsZero() || o.Note != "":
			return s.errorf("the override for %q has a block, an end or a note; "+
				"a definition has none of them, so use SetOverride", text)
		case seen[target{o.Key, o.Prefix}]:
			return s.errorf("two overrides for %q", text)
		}
		err := s.checkDay(&o)
		if o.Plan != "" || o.hasAmounts() {
			err = cmp.Or(err, CheckEffect(s, &o))
		}
		if err != nil {
			return s.errorf("the override for %q: %s", text, errtext.Plain(err))
		}
		seen[target{o.Key, o.Prefix}] = true
	}
	return nil
}

// Check validates s, which replaces old if that is not nil. find returns the other definitions.
func Check(s, old *Spec, find func(name string) *Spec) error {
	if err := s.validateSettings(); err != nil {
		return err
	}
	if old != nil && old.permits() != s.permits() {
		return s.errorf("the algorithm cannot change to or from concurrency while the limit is in use; " +
			"remove it first, or give the new one another name")
	}
	_, err := CheckParents(s, find)
	return err
}

// MaxParents is how long a chain of parents may be.
const MaxParents = 8

// CheckParents returns how many parents are above a limit, or what is wrong with them. It has all rules on chains of
// parents. spec finds a definition, or returns nil.
func CheckParents(s *Spec, spec func(name string) *Spec) (depth int, err error) {
	chain := []string{s.Name}
	path := func() string { return `"` + strings.Join(chain, `" under "`) + `"` }
	for child := s; child.Parent != ""; depth++ {
		name := child.Parent
		parent := spec(name)
		circle := slices.Contains(chain, name)
		chain = append(chain, name)
		switch {
		case name == s.Name:
			return 0, s.errorf("its parents lead back to itself: %s", path())
		case circle:
			return 0, s.errorf("its parents lead into a circle: %s", path())
		case depth == MaxParents:
			return 0, s.errorf("it has more than %d parents: %s", MaxParents, path())
		case parent == nil:
			return 0, s.errorf("the parent %q of %q is not defined on this node; define it first", name, child.Name)
		case parent.permits():
			return 0, s.errorf("the parent %q counts permits, not tokens", name)
		}
		child = parent
	}
	return depth, nil
}

// Errorf returns an error about a definition. It wraps ErrLimit.
func Errorf(s *Spec, format string, args ...any) error { return s.errorf(format, args...) }
