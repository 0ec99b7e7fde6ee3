package registry

import (
	"fmt"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/cidr"
	"github.com/jatah-io/jatah/internal/spec"
)

// LimitWarnings describes the fields of a valid limit that have no effect. A node logs them when it defines the limit.
// They are not errors, because a later override or a change of the mode can give them one.
func LimitWarnings(l spec.Spec) (all []string) {
	if l.Mode == spec.Hybrid && !hasAllowances(&l) {
		all = append(all, fmt.Sprintf("mode hybrid has no effect on the limit %q, which gets no allowances: "+
			"remove the mode, or see \"Keep decisions local\" in the topology guide", l.Name))
	}
	if len(l.Costs) > 0 && l.Algorithm == spec.Concurrency {
		all = append(all, fmt.Sprintf("costs have no effect on the limit %q, "+
			"where each request holds one permit: remove them", l.Name))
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

func hasAllowances(l *spec.Spec) bool {
	for variant := range spec.Variants(l) {
		if _, eligible := hybrid.Allowance(variant, 0); eligible {
			return true
		}
	}
	return false
}
