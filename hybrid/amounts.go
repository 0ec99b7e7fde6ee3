package hybrid

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/internal/errtext"
)

// A request may bring amounts for a named limit. They become a hidden plan whose name spells them. So all that follows
// from a change of plan follows here too: the key keeps its use.
//
// Only the node that gets the request keeps such a plan, among the inline limits and within their bound. An owner needs
// none, because each request and each record names its own rule.

// ErrAmounts says that the amounts of a request do not fit its limit.
var ErrAmounts = fmt.Errorf("%w: wrong amounts", ErrInvalid)

func badAmounts(format string, args ...any) error {
	reason := fmt.Sprintf(format, args...)
	return errtext.With(fmt.Errorf("%w: %s", ErrAmounts, reason), reason)
}

// over returns p with what it lacks from base. A burst belongs to its rate, so a new rate does not get that of base.
func (p *Plan) over(base Plan) Plan {
	if p.hasRate() {
		base.Rate, base.Rates, base.Burst = p.Rate, slices.Clone(p.Rates), 0
	}
	base.Burst = cmp.Or(p.Burst, base.Burst)
	base.Max = cmp.Or(p.Max, base.Max)
	base.BillingDay = cmp.Or(p.BillingDay, base.BillingDay)
	return base
}

// amountsName returns the name of the hidden plan for amounts over a named plan, which may be "". The name has the
// plan, burst, max and billing day, and then the count and the nanoseconds of each rate. State files have such names.
func amountsName(plan string, amounts *Plan) string {
	name := append(make([]byte, 0, 128), owner.AmountsPlan...)
	name = append(name, plan...)
	add := func(numbers ...int64) {
		for _, n := range numbers {
			name = strconv.AppendInt(append(name, ','), n, 10)
		}
	}
	add(amounts.Burst, amounts.Max, int64(amounts.BillingDay))
	if amounts.Rate != (bucket.Rate{}) {
		add(amounts.Rate.Count, int64(amounts.Rate.Per))
	}
	for _, rate := range amounts.Rates {
		add(rate.Count, int64(rate.Per))
	}
	return string(name)
}

// SplitPlanName returns the named plan and the amounts that a result of Limit.PlanName stands for. The amounts are zero
// unless a request has brought them.
func SplitPlanName(name string) (plan string, amounts Plan) {
	text, brought := strings.CutPrefix(name, owner.AmountsPlan)
	if !brought {
		return name, Plan{}
	}
	plan, text, _ = strings.Cut(text, ",")
	next := func() int64 {
		word, rest, _ := strings.Cut(text, ",")
		n, _ := strconv.ParseInt(word, 10, 64)
		text = rest
		return n
	}
	amounts.Burst = next()
	amounts.Max = next()
	amounts.BillingDay = int(next())
	for text != "" {
		count := next()
		amounts.Rates = append(amounts.Rates, bucket.Per(count, time.Duration(next())))
	}
	return plan, amounts
}

// With returns the handle on the limit's keys under other amounts. What they lack comes from l.
// The error wraps ErrAmounts, or is ErrTooManyInline. For wrap, see DefineInline.
func (l *Limit) With(amounts Plan, wrap func(*Limit) any) (*Limit, error) {
	key, err := l.amountsKey(amounts)
	if err != nil {
		return nil, err
	}
	e := l.e
	if recent, ok := e.inline.recent.Load(key); ok && !recent.limit.unfit.Load() {
		return recent.use(), nil
	}
	e.inline.mu.Lock()
	defer e.inline.mu.Unlock()
	e.defining.Lock() // until the plan is listed, so that it misses no change of the limit
	defer e.defining.Unlock()
	if known := e.inline.find(key); known != nil && known.unfit.Load() {
		_, err := l.root.Current().withAmounts(key.text) // only to tell why they no longer fit
		return nil, err
	}
	return e.keepInline(l.Current().Name, key, key, func() (*Limit, error) {
		l.hadAmounts.Store(true)
		return l.newAmounts(key.text, wrap)
	})
}

// PreviewWith is like With, but the engine keeps nothing. The result does not follow changes of the definition.
func (l *Limit) PreviewWith(amounts Plan, wrap func(*Limit) any) (*Limit, error) {
	key, err := l.amountsKey(amounts)
	if err != nil {
		return nil, err
	}
	return l.newAmounts(key.text, wrap)
}

// amountsKey names the hidden plan for amounts over those of l.
func (l *Limit) amountsKey(amounts Plan) (inlineKey, error) {
	switch {
	case l.root.handle != nil:
		return inlineKey{}, badAmounts("the limit %q is a definition and has its amounts; "+
			"name a limit, or write the amounts into the definition", l.Current().Name)
	case len(amounts.Rates) > maxInlineRates:
		return inlineKey{}, badAmounts("a request may bring at most %d rates; for more, define a plan", maxInlineRates)
	case len(amounts.Rates) > 0 && amounts.Rate != (bucket.Rate{}):
		return inlineKey{}, badAmounts("rate and rates are both given; write all of them in rates")
	}
	plan, earlier := SplitPlanName(l.PlanName())
	amounts = amounts.over(earlier)
	return inlineKey{l.serial, amountsName(plan, &amounts)}, nil
}

func (l *Limit) newAmounts(name string, wrap func(*Limit) any) (*Limit, error) {
	s, err := l.root.Current().withAmounts(name)
	if err != nil {
		return nil, err
	}
	plan := &Limit{family: l.family}
	plan.define(name, s)
	plan.handle = wrap(plan)
	return plan, nil
}

// withAmounts returns the definition of a hidden plan. If the amounts do not fit, the result lacks them.
func (s *Spec) withAmounts(name string) (Spec, error) {
	plan, amounts := SplitPlanName(name)
	own, named := s.Plans[plan]
	if !named {
		own = s.amounts()
	}
	base := s.with(own)
	changed := base.with(amounts.over(base.amounts()))
	if err := changed.validateOwn(); err != nil {
		return base, badAmounts("they do not fit limit %q: %s", s.Name, errtext.Plain(err))
	}
	before, _ := base.compile() // both have been checked
	after, _ := changed.compile()
	if after.countsFor() > max(maxInlineTime, before.countsFor()) {
		return base, badAmounts("under these amounts a use would count for more than 70 days, "+
			"and for longer than under limit %q; define a plan for them", s.Name)
	}
	return changed, nil
}

// redefineAmounts brings the amounts of requests under a new definition. The caller holds Engine.defining.
func (l *Limit) redefineAmounts(s *Spec) {
	if !l.hadAmounts.Load() {
		return
	}
	for key, p := range l.e.inline.alive.Range {
		if plan := p.Value(); plan != nil && key.of == l.serial {
			spec, err := s.withAmounts(key.text)
			plan.define(key.text, spec)
			plan.unfit.Store(err != nil)
		}
	}
}
