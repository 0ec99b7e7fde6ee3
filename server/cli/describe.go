package cli

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid/spec"
)

// describeLimit describes a limit in one line, including its defaults.
func describeLimit(l spec.Spec) string {
	l = l.WithDefaults()
	parts := []string{describeRates(l)}
	if l.Algorithm == jatah.Concurrency {
		parts[0] = fmt.Sprintf("at most %d at once", l.Max)
	}
	add := func(format string, args ...any) { parts = append(parts, fmt.Sprintf(format, args...)) }
	if l.HasBurst() {
		add("burst %d", l.BurstSize())
	}
	add("%s", l.Algorithm)
	if l.Calendar != "" {
		add("calendar %s in %s", l.Calendar, cmp.Or(l.Timezone, "UTC"))
	}
	if l.BillingDay > 0 {
		add("billing day %d", l.BillingDay)
	}
	if l.Queue > 0 {
		add("queue %d", l.Queue)
	}
	if l.MaxWait > 0 {
		add("longest wait %v", l.MaxWait)
	}
	if l.Algorithm == jatah.BurstAverage {
		add("%s while the average of %v is below %s", l.BurstRate, l.BurstTime, l.BurstThreshold)
	}
	if l.Algorithm == jatah.Concurrency {
		add("each for at most %v unless renewed", l.TTL)
	}
	if l.MaxLog > 0 {
		add("log %d", l.MaxLog)
	}
	add("%s", l.Mode)
	add("fallback %s", l.Fallback)
	if l.DryRun {
		add("dry run")
	}
	if l.HasGuarantee() {
		add("guaranteed %v", l.Guaranteed)
	}
	if l.Parent != "" {
		add("under %s", l.Parent)
	}
	return strings.Join(parts, ", ")
}

// describeParts returns one line for each plan, override and cost.
func describeParts(l spec.Spec) (lines []string) {
	quota := func(p spec.Plan) string {
		if l.Algorithm == jatah.Concurrency {
			return fmt.Sprintf("at most %d at once", p.Max)
		}
		if p.Rate == (jatah.Rate{}) && len(p.Rates) == 0 && p.Burst == 0 {
			return "the limit's own"
		}
		one, _ := l.Under(p) // the limit is valid
		if one.HasBurst() {
			return fmt.Sprintf("%s, burst %d", describeRates(one), one.BurstSize())
		}
		return describeRates(one)
	}
	for _, name := range slices.Sorted(maps.Keys(l.Plans)) {
		p := l.Plans[name]
		lines = append(lines, "plan "+name+": "+quota(p)+andGuaranteed(p.Guaranteed)+andBillingDay(p.BillingDay))
	}
	for _, o := range l.Overrides {
		whom := fmt.Sprintf("key %q", o.Key)
		if o.Prefix != "" {
			whom = fmt.Sprintf("keys that begin with %q", o.Prefix)
		}
		what := "the limit's own"
		switch {
		case o.Plan != "":
			what = "plan " + o.Plan
		case o.Rate != (jatah.Rate{}) || len(o.Rates) > 0 || o.Burst > 0 || o.Max > 0:
			what = quota(spec.QuotaOf(&o))
		case o.BillingDay > 0:
			what = "the same quota"
		}
		lines = append(lines, whom+": "+what+andGuaranteed(o.Guaranteed)+andBillingDay(o.BillingDay))
	}
	for _, route := range slices.Sorted(maps.Keys(l.Costs)) {
		lines = append(lines, fmt.Sprintf("route %q: cost %d", route, l.Costs[route]))
	}
	return lines
}

func andGuaranteed(rate jatah.Rate) string {
	if rate == (jatah.Rate{}) {
		return ""
	}
	return fmt.Sprintf(", guaranteed %v", rate)
}

// andBillingDay returns the words that follow a quota with a billing day, or "" for the day 0.
func andBillingDay(day int) string {
	if day == 0 {
		return ""
	}
	return fmt.Sprintf(", billing day %d", day)
}

func describeRates(l spec.Spec) string {
	var all []string
	for _, r := range spec.RatesOf(spec.DefaultPlan(l)) {
		all = append(all, r.String())
	}
	return strings.Join(all, " and ")
}
