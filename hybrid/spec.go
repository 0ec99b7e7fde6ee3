package hybrid

import (
	"fmt"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
)

// Spec is the definition of one limit. It is a plain value.
type Spec struct {
	Name      string
	Rate      bucket.Rate  // tokens per duration; count 0 denies everything
	Burst     int64        // tokens that a full key holds: the largest cost
	Rule      *bucket.Spec // nil: a token bucket. Otherwise Rate is the rule's first rate, and Burst its capacity.
	Mode      Mode
	Fallback  Fallback
	Overshoot float64       // the part of the burst that may be exceeded to save waiting; 0 to 1
	TTL       time.Duration // of a permit: the longest life without being renewed
	DryRun    bool          // count what would be denied, deny nothing

	Plans     map[string]Amounts // other amounts, which a caller names, or an override
	Overrides []Override
	Parent    string // each take also takes from the one key of this limit; "": none
}

// Amounts are the tokens of one plan of a limit. The fields mean what they mean in Spec.
type Amounts struct {
	Rate  bucket.Rate
	Burst int64
	Rule  *bucket.Spec
}

// Override names the plan that holds for some keys, whatever plan a caller names.
type Override struct {
	Key    string
	Prefix bool // for all keys that begin with Key. A whole key counts first, then the longest prefix.
	Plan   string
}

// Own is the name of a plan for the keys of this override alone; no other plan can have it.
func (o Override) Own() string {
	if o.Prefix {
		return "prefix:" + o.Key
	}
	return "key:" + o.Key
}

// with is the definition of one plan.
func (s Spec) with(a Amounts) Spec {
	s.Rate, s.Burst, s.Rule = a.Rate, a.Burst, a.Rule
	s.Plans, s.Overrides = nil, nil
	return s
}

// permits reports whether this is a concurrency limit.
func (s *Spec) permits() bool { return s.Rule != nil && s.Rule.Algorithm == "concurrency" }

// queues reports whether the limit delays requests.
func (s *Spec) queues() bool {
	if s.Rule == nil {
		return false
	}
	return s.Rule.Queue > 0 || s.Rule.MaxWait > 0
}

// Compile returns the arithmetic of the limit's own amounts.
func (s *Spec) Compile() (*bucket.Rule, error) {
	if s.Rule != nil {
		return bucket.Compile(*s.Rule)
	}
	return bucket.Compile(bucket.Spec{Rates: []bucket.Rate{s.Rate}, Burst: s.Burst})
}

// StandingCredit returns the tokens of a key that each of so many nodes may spend without asking the key's owner.
// The tokens are 0 if the burst is too small for the number of nodes. eligible is false if the limit has no standing
// credit with any burst. Plans are not looked at.
func (s *Spec) StandingCredit(nodes int) (tokens int64, eligible bool) {
	rule, err := s.Compile()
	if err != nil {
		return 0, false
	}
	policy := owner.NewPolicy(s.Name, "", rule)
	s.setStanding(&policy)
	return policy.Allowance(nodes), policy.Standing
}

// anyStanding says that the limit or one of its plans is eligible for standing credit.
func (s *Spec) anyStanding() bool {
	_, eligible := s.StandingCredit(0)
	for _, a := range s.Plans {
		if eligible {
			break
		}
		plan := s.with(a)
		_, eligible = plan.StandingCredit(0)
	}
	return eligible
}

// setStanding says in the policy whether nodes get standing credit, and how much beyond the limit.
func (s *Spec) setStanding(t *owner.Policy) {
	t.Standing = s.Mode == Hybrid && s.Fallback != FallbackWait && owner.AllowsStanding(t.Rule)
	if t.Standing {
		t.Overshoot = int64(s.Overshoot * float64(s.Burst))
	}
}

// maxBurst leaves room for debts and sums in whole tokens that a float64 holds exactly.
const maxBurst = 1 << 50

// Validate says what is wrong with a definition.
func (s Spec) Validate() error {
	bad := func(format string, args ...any) error {
		return fmt.Errorf("%w %q: %s", ErrSpec, s.Name, fmt.Sprintf(format, args...))
	}
	if err := s.Rate.Validate(); err != nil {
		return bad("%v", err)
	}
	switch {
	case s.Rate.Count > 0 && s.Burst < 1:
		return bad("burst is %d; it must be at least 1", s.Burst)
	case s.Burst < 0 || s.Burst > maxBurst:
		return bad("burst is %d; it must be between 0 and %d", s.Burst, int64(maxBurst))
	case int(s.Mode) >= len(modeNames):
		return bad("mode %d does not exist", s.Mode)
	case int(s.Fallback) >= len(fallbackNames):
		return bad("fallback %d does not exist", s.Fallback)
	case !(s.Overshoot >= 0 && s.Overshoot <= 1):
		return bad("overshoot is %v; it must be a fraction of the burst, from 0 to 1", s.Overshoot)
	case s.TTL != 0 && !s.permits():
		return bad("ttl is %v; only the algorithm concurrency has a ttl, so leave it out", s.TTL)
	}
	switch rule, err := s.Compile(); {
	case err != nil:
		return bad("%v", err)
	case s.permits() && s.TTL < time.Millisecond:
		return bad("ttl is %v; a permit lives for at least 1ms", s.TTL)
	case s.permits() && s.Overshoot != 0:
		return bad("overshoot has no meaning for concurrency; leave it out")
	case rule.DenyAll() != (s.Rate.Count == 0) || !rule.DenyAll() && s.Burst != rule.Limit():
		return bad("rate and burst are %v and %d; they must be the rule's first rate and its capacity %d",
			s.Rate, s.Burst, rule.Limit())
	}
	return s.validatePlans()
}

// validatePlans says what is wrong with the plans of a definition.
func (s Spec) validatePlans() error {
	for name, a := range s.Plans {
		if name == "" {
			return fmt.Errorf("%w %q: a plan without a name", ErrSpec, s.Name)
		}
		if err := s.with(a).Validate(); err != nil {
			return fmt.Errorf("plan %q: %w", name, err)
		}
	}
	for _, o := range s.Overrides {
		if _, ok := s.Plans[o.Plan]; !ok && o.Plan != "" {
			return fmt.Errorf("%w %q: the override of key %q names plan %q, which does not exist",
				ErrSpec, s.Name, o.Key, o.Plan)
		}
	}
	return nil
}
