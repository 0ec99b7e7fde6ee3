package inspector

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/spec"
)

// checkBursts looks for bursts that are too small for the number of nodes. It reads this node's definitions, and
// begins with the limits that wait most, because only the first findings are listed.
func (w *review) checkBursts() {
	if w.info.K < 2 {
		return
	}
	slices.SortFunc(w.specs, func(a, b spec.Spec) int {
		return cmp.Or(cmp.Compare(w.waited[b.Name], w.waited[a.Name]), cmp.Compare(a.Name, b.Name))
	})
	for _, limit := range w.specs {
		w.checkBurst("The limit", limit, spec.Plan{})
		for _, name := range slices.Sorted(maps.Keys(limit.Plans)) {
			w.checkBurst(fmt.Sprintf("The plan %s of the limit", name), limit, limit.Plans[name])
		}
		for _, o := range limit.Overrides {
			if own := (spec.Plan{Rate: o.Rate, Rates: o.Rates, Burst: o.Burst}); !own.IsZero() {
				w.checkBurst(fmt.Sprintf("The override for %.80q of the limit", cmp.Or(o.Key, o.Prefix)), limit, own)
			}
		}
	}
}

// checkBurst checks one quota of a limit. In the default mode the finding is a note, because the limit still holds.
func (w *review) checkBurst(subject string, limit spec.Spec, plan spec.Plan) {
	s, _ := limit.Under(plan) // the limit is valid
	nodes := w.info.K
	exact := 2 * int64(nodes-1) // Half of this burst has a token for each node but the owner.
	tooSmall := fmt.Sprintf("%s %s has a burst of %d, which is too small for %d nodes.",
		subject, s.Name, s.Capacity(), nodes)
	if excess := hybrid.Excess(s, nodes); excess > s.Capacity() {
		w.problem("excess", nil,
			fmt.Sprintf("%s In mode hybrid, a key may exceed the limit by %d tokens.", tooSmall, excess),
			fmt.Sprintf("Raise %s to %d, so that the excess is at most one burst. "+
				"Or remove the mode: the limit is then exact, but most decisions wait.", burstSetting(&s), (exact+2)/3))
	}
	// A burst of 1 is there to space requests evenly, which a larger one would undo. Envoy's limits for descriptors that
	// bring their own count have it too, as a placeholder.
	paces := s.Capacity() == 1
	if tokens, eligible := hybrid.Allowance(s, nodes); !eligible || tokens > 0 || paces {
		return
	}
	advice := "Set"
	if tokens, _ := hybrid.Allowance(withBurst(s, exact), nodes); tokens > 0 { // else it would refill too slowly
		advice = fmt.Sprintf("Raise %s to %d. Or set", burstSetting(&s), exact)
	}
	s.Mode = spec.Hybrid
	w.note("burst", nil, tooSmall+" The nodes get no allowance, so most decisions wait for the key's owner.",
		fmt.Sprintf("%s mode hybrid: a key may then exceed the limit by %s. "+
			"Change nothing if the limit is small on purpose, as for logins.",
			advice, plural(hybrid.Excess(s, nodes), "token")))
}

// withBurst returns the definition after the change that burstSetting names.
func withBurst(s spec.Spec, burst int64) spec.Spec {
	rates := slices.Clone(spec.RatesOf(spec.DefaultPlan(s)))
	for i, rate := range rates {
		if i == 0 && s.HasBurst() {
			s.Burst = max(burst, cmp.Or(s.Burst, rate.Count))
		} else {
			rates[i].Count = max(burst, rate.Count)
		}
	}
	s.Rate, s.Rates = bucket.Rate{}, rates
	return s
}

// burstSetting names what sets the burst. Only the first rate of a bucket has the setting burst.
// The burst of each other rate is its count.
func burstSetting(s *spec.Spec) string {
	severalRates := len(s.Rates) > 1
	switch {
	case s.HasBurst() && severalRates:
		return "burst, and the count of each further rate, at least"
	case s.HasBurst():
		return "burst"
	case severalRates:
		return "the count of each rate at least"
	}
	return "the count of the rate"
}
