package hybrid

import (
	"cmp"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
)

// compiledSpec is a Spec with what the engine derives from it.
// Read firstRate and capacity, because Spec.Rate and Spec.Burst are zero for some algorithms.
type compiledSpec struct {
	firstRate bucket.Rate // the count is 0 exactly if the limit denies everything
	capacity  int64       // the largest cost that can pass, under any algorithm
	Spec                  // with its defaults
	rule      *bucket.Rule
}

// compile prepares the arithmetic of the limit's own amounts. The error comes from package bucket.
func (s Spec) compile() (compiledSpec, error) {
	s = s.withOwnDefaults()
	rates := s.rates()
	rule, err := bucket.Compile(bucket.Spec{
		Algorithm: s.Algorithm, Rates: rates, Burst: s.Burst,
		Calendar: s.Calendar, Timezone: s.Timezone, BillingDay: s.BillingDay,
		Queue: s.Queue, MaxWait: s.MaxWait,
		BurstRate: s.BurstRate, BurstThreshold: s.BurstThreshold, BurstTime: s.BurstTime,
		MaxLog: s.MaxLog, Max: s.Max,
	})
	if err != nil {
		return compiledSpec{}, err
	}
	c := compiledSpec{capacity: rule.Limit(), Spec: s, rule: rule}
	switch {
	case s.permits():
		c.firstRate = bucket.Per(1, time.Second) // only says that the limit does not deny everything
	case rule.DenyAll():
		c.firstRate = bucket.Per(0, rates[0].Per)
	default:
		c.firstRate = rates[0]
	}
	return c, nil
}

// rates returns Rate or Rates as a list. The list is empty if neither is set.
func (s *Spec) rates() []bucket.Rate {
	own := s.amounts()
	return own.rates()
}

// WithDefaults returns a copy of a valid definition, with the defaults of the limit, its plans and its overrides.
// The copy shares only Costs with s.
func (s Spec) WithDefaults() Spec {
	s = s.clone().withOwnDefaults()
	for name, plan := range s.Plans {
		s.Plans[name] = s.planWithDefaults(plan)
	}
	for i := range s.Overrides {
		if o := &s.Overrides[i]; o.hasAmounts() {
			plan := s.planWithDefaults(o.amounts())
			o.Rate, o.Rates, o.Burst = plan.Rate, plan.Rates, plan.Burst
		}
	}
	if len(s.Plans) == 0 {
		s.Plans = nil
	}
	if len(s.Overrides) == 0 {
		s.Overrides = nil
	}
	return s
}

// planWithDefaults does not copy what a plan inherits, so the plan goes on following its limit.
func (s *Spec) planWithDefaults(plan Plan) Plan {
	switch len(plan.Rates) {
	case 0:
		plan.Rates = nil
	case 1:
		plan.Rate, plan.Rates = plan.Rates[0], nil
	}
	if s.isPlainBucket() {
		plan.Burst = cmp.Or(plan.Burst, plan.Rate.Count)
	}
	return plan
}

// withOwnDefaults fills in the defaults of all fields but Plans and Overrides. A single rate ends up in Rate.
func (s Spec) withOwnDefaults() Spec {
	s.Algorithm = cmp.Or(s.Algorithm, TokenBucket)
	if len(s.Rates) == 1 && s.Rate == (bucket.Rate{}) {
		s.Rate, s.Rates = s.Rates[0], nil
	}
	if len(s.Rates) == 0 {
		s.Rates = nil
	}
	if s.isPlainBucket() {
		s.Burst = cmp.Or(s.Burst, s.Rate.Count)
	}
	if s.permits() {
		s.TTL = cmp.Or(s.TTL, DefaultTTL)
	}
	if s.queues() && s.Mode == Hybrid {
		s.Mode = Strict // a queue departs in the order of arrival, which only the owner knows
	}
	return s
}

// isPlainBucket reports whether a definition with its defaults is a token bucket with one rate.
func (s *Spec) isPlainBucket() bool { return s.Algorithm == TokenBucket && len(s.Rates) == 0 }

// StandingCredit returns the tokens of a key that each of so many nodes may spend without asking the key's owner.
// The tokens are 0 if the burst is too small for the number of nodes. eligible is false if the limit has no standing
// credit with any burst. Plans are not looked at.
func (s Spec) StandingCredit(nodes int) (tokens int64, eligible bool) {
	c, err := s.compile()
	if err != nil {
		return 0, false
	}
	policy := owner.NewPolicy(s.Name, Quota{}, c.rule)
	c.setStanding(&policy)
	return policy.Allowance(nodes), policy.HasAllowance
}

// anyStanding reports whether the limit or one of its plans is eligible for standing credit.
func (s *Spec) anyStanding() bool {
	if _, eligible := s.StandingCredit(0); eligible {
		return true
	}
	for plan := range s.variantSpecs() {
		if _, eligible := plan.StandingCredit(0); eligible {
			return true
		}
	}
	return false
}

// setStanding says in the policy whether nodes get standing credit, and how much beyond the limit.
func (c *compiledSpec) setStanding(policy *owner.Policy) {
	policy.HasAllowance = c.Mode == Hybrid && c.Fallback != FallbackWait && owner.SupportsAllowance(policy.Rule)
	if policy.HasAllowance {
		policy.Overshoot = int64(c.Overshoot * float64(c.capacity))
	}
}
