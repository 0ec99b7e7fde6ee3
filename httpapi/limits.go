package httpapi

import (
	"cmp"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/hybrid/spec"
)

// bodyOf writes a definition as in the configuration file. It leaves Origin empty.
func bodyOf(l spec.Spec) client.Limit {
	b := client.Limit{
		Name: l.Name, Algorithm: cmp.Or(l.Algorithm, jatah.TokenBucket), Burst: burstOf(l),
		Mode: l.Mode.String(), Fallback: l.Fallback.String(), DryRun: l.DryRun,
		Parent: l.Parent, Guaranteed: rateOf(l.Guaranteed),
		Calendar: l.Calendar, Timezone: l.Timezone, BillingDay: l.BillingDay,
		Queue: l.Queue, MaxWait: spanOf(l.MaxWait),
		BurstRate: rateOf(l.BurstRate), BurstThreshold: rateOf(l.BurstThreshold), BurstTime: spanOf(l.BurstTime),
		MaxLog: l.MaxLog,
		Costs:  l.Costs,
	}
	switch {
	case b.Algorithm == jatah.Concurrency:
		b.Max = l.Max
		b.TTL = spanOf(l.TTL)
	case len(l.Rates) == 0:
		b.Rate = l.Rate.String()
	}
	for _, r := range l.Rates {
		b.Rates = append(b.Rates, r.String())
	}
	b.Plans = plansOf(l)
	b.Overrides = overridesOf(l)
	return b
}

func plansOf(l spec.Spec) map[string]client.Plan {
	plans := make(map[string]client.Plan, len(l.Plans))
	for name, p := range l.Plans {
		plans[name] = quotaOf(l, p)
	}
	return plans
}

func overridesOf(l spec.Spec) (all []client.Override) {
	for _, o := range l.Overrides {
		override := client.Override{Key: o.Key, PlanName: o.Plan}
		if o.Key == "" {
			override.Key, override.Prefix = nil, o.Prefix
		}
		override.Plan = quotaOf(l, spec.QuotaOf(&o))
		override.BillingDay = o.BillingDay
		all = append(all, override)
	}
	return all
}

// quotaOf returns what a plan of the limit l sets. With the limit's only rate, it also sets the burst.
func quotaOf(l spec.Spec, p spec.Plan) client.Plan {
	b := client.Plan{Rate: rateOf(p.Rate), Max: p.Max, BillingDay: p.BillingDay, Guaranteed: rateOf(p.Guaranteed)}
	for _, r := range p.Rates {
		b.Rates = append(b.Rates, r.String())
	}
	setsOnlyRate := b.Rate != "" && len(l.Rates) == 0
	if p.Burst != 0 || setsOnlyRate {
		under, _ := l.Under(p) // the limit is valid
		b.Burst = burstOf(under)
	}
	return b
}

// hasBurst reports whether the limit's algorithm has a burst. Windows, queues and permits have none.
func hasBurst(l spec.Spec) bool {
	switch l.Algorithm {
	case jatah.Concurrency, jatah.FixedWindow, jatah.AnchoredWindow, jatah.SlidingWindow, jatah.SlidingLog:
		return false
	}
	return !l.Queued()
}

// burstOf returns the given or default burst, or nil if the algorithm has none.
func burstOf(l spec.Spec) *int64 {
	burst := l.Burst
	switch {
	case !hasBurst(l):
		return nil
	case burst == 0 && len(l.Rates) > 0:
		burst = l.Rates[0].Count
	case burst == 0:
		burst = l.Capacity()
	}
	if burst == 0 {
		return nil // everything is denied
	}
	return &burst
}

func rateOf(r jatah.Rate) string {
	if r == (jatah.Rate{}) {
		return ""
	}
	return r.String()
}

func spanOf(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return d.String()
}
