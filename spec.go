package jatah

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node/costs"
)

var limitName = regexp.MustCompile(`^[A-Za-z0-9_.\-/:]{1,64}$`)

func (l Limit) spec() (hybrid.Spec, error) {
	if !limitName.MatchString(l.Name) {
		return hybrid.Spec{}, fmt.Errorf("%w: the name %.80q must be 1 to 64 characters out of letters, "+
			"digits and _.-/: without spaces", ErrLimit, l.Name)
	}
	if isRate(l.Name) {
		return hybrid.Spec{}, fmt.Errorf("%w: the name %q reads as a rate; choose another name, "+
			"or use this text in requests without defining it", ErrLimit, l.Name)
	}
	return l.compile()
}

func isRate(text string) bool {
	_, err := bucket.ParseRate(text)
	return err == nil
}

// compile is spec without the check of the name.
func (l Limit) compile() (hybrid.Spec, error) {
	if len(l.Rates) == 1 && l.Rate == (Rate{}) {
		l.Rate, l.Rates = l.Rates[0], nil
	}
	if l.Rate == (Rate{}) && len(l.Rates) == 0 && l.Algorithm != Concurrency {
		return hybrid.Spec{}, fmt.Errorf("%w %q: the rate is missing; set one, or a rate of 0 per second to deny all",
			ErrLimit, l.Name)
	}
	if l.Burst > 0 && l.deniesAll() {
		return hybrid.Spec{}, fmt.Errorf("%w %q: a rate of 0 denies everything, so the burst of %d is never used; "+
			"leave the burst out to deny all, or give a quota a slow rate such as %d/year",
			ErrLimit, l.Name, l.Burst, l.Burst)
	}
	if l.Parent != "" && l.Algorithm == Concurrency {
		return hybrid.Spec{}, fmt.Errorf("%w %q: a limit of algorithm concurrency has no parent: "+
			"permits are not tokens", ErrLimit, l.Name)
	}
	if l.Parent != "" && (!limitName.MatchString(l.Parent) || isRate(l.Parent) || l.Parent == l.Name) {
		return hybrid.Spec{}, fmt.Errorf("%w %q: the parent %.80q must be the name of another limit",
			ErrLimit, l.Name, l.Parent)
	}
	s := hybrid.Spec{Name: l.Name, Rate: l.Rate, Burst: l.Burst, Mode: l.Mode, Fallback: l.Fallback,
		Overshoot: l.Overshoot, DryRun: l.DryRun, Parent: l.Parent, TTL: l.TTL}
	if r := l.rule(); r != nil {
		s.Rule = r
		if len(l.Rates) > 0 && l.Rate != (Rate{}) {
			return s, fmt.Errorf("%w %q: rate and rates are both given; write all of them in rates", ErrLimit, l.Name)
		}
		a, err := bucket.Compile(*r)
		if err != nil {
			return s, fmt.Errorf("%w %q: %w", ErrLimit, l.Name, err)
		}
		if l.Algorithm == Concurrency {
			s.Rate, s.Burst, s.TTL = PerSecond(1), a.Limit(), cmp.Or(l.TTL, hybrid.DefaultTTL) // the rate is not used
		} else if s.Rate, s.Burst = r.Rates[0], a.Limit(); a.DenyAll() {
			s.Rate.Count, s.Burst = 0, 0
		}
	}
	if s.Burst == 0 {
		s.Burst = s.Rate.Count
	}
	if err := l.addPlans(&s); err != nil {
		return s, err
	}
	if err := s.Validate(); err != nil {
		return s, err
	}
	if err := costs.Check(l.Costs, mostBurst(s)); err != nil {
		return s, fmt.Errorf("%w %q: %w", ErrLimit, l.Name, err)
	}
	return s, nil
}

// deniesAll reports whether a rate is given as 0.
func (l Limit) deniesAll() bool {
	if len(l.Rates) > 0 {
		return slices.ContainsFunc(l.Rates, func(r Rate) bool { return r.Count == 0 })
	}
	return l.Rate.Count == 0 && l.Algorithm != Concurrency
}

var planName = regexp.MustCompile(`^[A-Za-z0-9_.\-]{1,64}$`)

// addPlans compiles plans and overrides. An override with its own amounts becomes a hidden plan.
func (l Limit) addPlans(s *hybrid.Spec) error {
	plans := make(map[string]Plan)
	if l.Algorithm == Concurrency && len(l.Plans)+len(l.Overrides) > 0 {
		return fmt.Errorf(
			"%w %q: a limit of algorithm concurrency has neither plans nor overrides; define separate limits instead",
			ErrLimit, l.Name)
	}
	for name, p := range l.Plans {
		if !planName.MatchString(name) {
			return fmt.Errorf("%w %q: the plan name %.80q must be 1 to 64 characters out of letters, digits and _.-",
				ErrLimit, l.Name, name)
		}
		plans[name] = p
	}
	for _, o := range l.Overrides {
		h := hybrid.Override{Key: o.Key, Plan: o.Plan}
		switch {
		case (o.Key == "") == (o.Prefix == ""):
			return fmt.Errorf("%w %q: an override is for a key or for a prefix; give one of them", ErrLimit, l.Name)
		case o.Prefix != "":
			h.Key, h.Prefix = o.Prefix, true
		}
		if slices.ContainsFunc(s.Overrides, func(x hybrid.Override) bool {
			return x.Key == h.Key && x.Prefix == h.Prefix
		}) {
			return fmt.Errorf("%w %q: two overrides for %q", ErrLimit, l.Name, h.Key)
		}
		if p := (Plan{o.Rate, o.Rates, o.Burst}); !reflect.DeepEqual(p, Plan{}) {
			if o.Plan != "" {
				return fmt.Errorf("%w %q: the override for %q has a plan and amounts; give one of them",
					ErrLimit, l.Name, h.Key)
			}
			h.Plan = h.Own()
			plans[h.Plan] = p
		}
		s.Overrides = append(s.Overrides, h)
	}
	for name, p := range plans {
		one := l
		one.Rate, one.Rates, one.Burst, one.Plans, one.Overrides, one.Costs = p.Rate, p.Rates, p.Burst, nil, nil, nil
		x, err := one.spec()
		if err != nil {
			return fmt.Errorf("%w (in plan %q)", err, name)
		}
		if s.Plans == nil {
			s.Plans = make(map[string]hybrid.Amounts)
		}
		s.Plans[name] = hybrid.Amounts{Rate: x.Rate, Burst: x.Burst, Rule: x.Rule}
	}
	return nil
}

// rule returns the algorithm and its settings, or nil for a plain token bucket.
func (l Limit) rule() *bucket.Spec {
	r := bucket.Spec{Algorithm: l.Algorithm, Rates: slices.Clone(l.Rates), Burst: l.Burst, Calendar: l.Calendar,
		Timezone: l.Timezone, Queue: l.Queue, MaxWait: l.MaxWait,
		BurstRate: l.BurstRate, BurstThreshold: l.BurstThreshold, BurstTime: l.BurstTime, MaxLog: l.MaxLog, Max: l.Max}
	if r.Algorithm == "" {
		r.Algorithm = TokenBucket
	}
	if len(r.Rates) == 0 && (l.Algorithm != Concurrency || l.Rate != (Rate{})) {
		r.Rates = []Rate{l.Rate}
	}
	plain := bucket.Spec{Algorithm: TokenBucket, Rates: r.Rates, Burst: r.Burst}
	if len(r.Rates) == 1 && reflect.DeepEqual(r, plain) {
		return nil
	}
	return &r
}

func limitOf(s hybrid.Spec) Limit {
	l := Limit{Name: s.Name, Rate: s.Rate, Burst: s.Burst, Algorithm: TokenBucket, Mode: s.Mode, Overshoot: s.Overshoot,
		Fallback: s.Fallback, DryRun: s.DryRun, Parent: s.Parent}
	if r := s.Rule; r != nil {
		if l.Algorithm, l.Burst = r.Algorithm, r.Burst; len(r.Rates) != 1 {
			l.Rate, l.Rates = Rate{}, slices.Clone(r.Rates)
		} else {
			l.Rate = r.Rates[0]
		}
		l.Calendar, l.Timezone, l.Queue, l.MaxWait, l.MaxLog = r.Calendar, r.Timezone, r.Queue, r.MaxWait, r.MaxLog
		l.BurstRate, l.BurstThreshold, l.BurstTime, l.Max, l.TTL = r.BurstRate, r.BurstThreshold, r.BurstTime,
			r.Max, s.TTL
	}
	plan := func(a hybrid.Amounts) Plan {
		p := limitOf(hybrid.Spec{Rate: a.Rate, Burst: a.Burst, Rule: a.Rule})
		return Plan{p.Rate, p.Rates, p.Burst}
	}
	for name, a := range s.Plans {
		if planName.MatchString(name) {
			if l.Plans == nil {
				l.Plans = make(map[string]Plan)
			}
			l.Plans[name] = plan(a)
		}
	}
	for _, h := range s.Overrides {
		o := Override{Key: h.Key, Plan: h.Plan}
		if h.Prefix {
			o.Key, o.Prefix = "", h.Key
		}
		if h.Plan == h.Own() {
			p := plan(s.Plans[h.Plan])
			o.Plan, o.Rate, o.Rates, o.Burst = "", p.Rate, p.Rates, p.Burst
		}
		l.Overrides = append(l.Overrides, o)
	}
	return l
}

// Equal compares two definitions field by field. Nil costs equal empty costs.
func (l Limit) Equal(o Limit) bool {
	if !maps.Equal(l.Costs, o.Costs) {
		return false
	}
	l.Costs, o.Costs = nil, nil
	return reflect.DeepEqual(l, o)
}

// mostBurst returns the largest burst of a limit and its plans. It is 0 if all of them deny everything.
func mostBurst(s hybrid.Spec) (most int64) {
	if s.Rate.Count > 0 {
		most = s.Burst
	}
	for _, p := range s.Plans {
		if p.Rate.Count > 0 {
			most = max(most, p.Burst)
		}
	}
	return most
}
