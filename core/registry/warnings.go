package registry

import (
	"fmt"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lib/cidr"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/model"
)

// LimitWarnings describes the fields of a valid limit that have no effect, or a surprising one. A node logs them when
// it defines the limit. They are not errors, because they may be intended, or get an effect from a later override.
func LimitWarnings(l spec.Spec) (all []string) {
	if l.Mode == model.Hybrid && !anyVariant(&l, hasAllowances) {
		all = append(all, fmt.Sprintf("mode hybrid has no effect on the limit %q, which gets no allowances: "+
			"remove the mode, or see the guide \"Keep decisions local\"", l.Name))
	}
	if l.Mode == model.Split && anyVariant(&l, refillsSlowly) {
		all = append(all, fmt.Sprintf("the limit %q takes over %.0f minutes to refill, but in mode split each "+
			"deployment gives its keys new tokens: remove the mode", l.Name, bucket.SlowRefill.Minutes()))
	}
	// Spec.Accept has made the user choose the windows of a named limit with one rate.
	isInline := strings.Contains(l.Name, ",")
	if unit := l.MissingCalendar(); unit != "" && (len(l.Rates) > 1 || isInline) {
		all = append(all, fmt.Sprintf("the windows of the limit %q count from 1970, so they do not begin with the %s: "+
			"set calendar to %[2]s, and move any rate of another period to a limit of its own", l.Name, unit))
	}
	return append(all, networkWarnings(l.Name, l.Overrides)...)
}

// networkWarnings describes the first override whose network is smaller than the usual key of an IPv6 client.
func networkWarnings(limit string, overrides []spec.Override) []string {
	for _, o := range overrides {
		if network, ok := cidr.Network(o.Key); ok && network.Bits() > 64 {
			return []string{fmt.Sprintf("the network %s covers no key of the limit %q if IPv6 clients count by their "+
				"/64, as they do by default: name a prefix of at most 64 bits", network, limit)}
		}
	}
	return nil
}

// anyVariant reports whether the limit, or one of its plans or overrides, passes a test.
func anyVariant(l *spec.Spec, passes func(spec.Spec) bool) bool {
	return slices.ContainsFunc(slices.Collect(spec.Variants(l)), passes)
}

func refillsSlowly(l spec.Spec) bool {
	c, err := spec.Compile(l)
	return err == nil && c.Meter.Retention() > bucket.SlowRefill
}

func hasAllowances(l spec.Spec) bool {
	_, eligible := hybrid.Allowance(l, 0)
	return eligible
}
