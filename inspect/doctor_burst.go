package inspect

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/hybrid/spec"
)

// smallBurst is a limit, or one of its plans, whose burst is too small to give each node an allowance.
type smallBurst struct {
	spec    spec.Spec // with the quota of the plan
	subject string    // such as "The plan pro of the limit"
}

// checkBursts looks for bursts that are too small for the number of nodes. It reads this node's definitions.
// The findings are notes, because such a limit still holds, and a limit for logins is small on purpose.
func (w *review) checkBursts() {
	nodes := w.info.K
	if nodes < 2 {
		return
	}
	var all []smallBurst
	for _, s := range w.specs {
		all = append(all, smallBursts(s, nodes)...)
	}
	slices.SortStableFunc(all, func(a, b smallBurst) int {
		mostWaits := cmp.Compare(w.waited[b.spec.Name], w.waited[a.spec.Name])
		return cmp.Or(mostWaits, cmp.Compare(a.spec.Name, b.spec.Name))
	})
	listed := all
	if len(all) > maxFindings {
		listed = all[:maxFindings-1] // The last finding counts the others.
	}
	for _, b := range listed {
		w.note("burst", nil, b.problem(nodes), b.advice(nodes))
	}
	if more := len(all) - len(listed); more > 0 {
		w.note("burst", nil, fmt.Sprintf("%d more limits and plans have too small a burst for %d nodes.", more, nodes),
			"The dashboard and jatah_decisions_waited_total show which limits wait most.")
	}
}

// smallBursts checks the limit's own quota, then its plans by name, and then its overrides.
func smallBursts(limit spec.Spec, nodes int) (found []smallBurst) {
	check := func(subject string, plan spec.Plan) {
		s, _ := limit.Under(plan) // the limit is valid
		if tokens, eligible := hybrid.Allowance(s, nodes); eligible && tokens == 0 {
			found = append(found, smallBurst{s, subject})
		}
	}
	check("The limit", spec.Plan{})
	for _, name := range slices.Sorted(maps.Keys(limit.Plans)) {
		check(fmt.Sprintf("The plan %s of the limit", name), limit.Plans[name])
	}
	for _, o := range limit.Overrides {
		if own := (spec.Plan{Rate: o.Rate, Rates: o.Rates, Burst: o.Burst}); !own.IsZero() {
			check(fmt.Sprintf("The override for %.80q of the limit", cmp.Or(o.Key, o.Prefix)), own)
		}
	}
	return found
}

func (b *smallBurst) problem(nodes int) string {
	subject := b.subject + " " + b.spec.Name
	return fmt.Sprintf("%s has a burst of %d, which is too small for %d nodes. "+
		"The nodes get no allowance, so most decisions wait for the key's owner.",
		subject, b.spec.Capacity(), nodes)
}

// advice names the smallest settings that give each node an allowance of one token.
func (b *smallBurst) advice(nodes int) string {
	burst, burstHelps := leastBurst(b.spec, nodes)
	const ignore = " Change nothing if the limit is small on purpose, as for logins."
	local := b.spec
	local.Mode = spec.Hybrid
	exceed := fmt.Sprintf("mode hybrid: a key may then exceed the limit by %s.",
		plural(hybrid.Excess(local, nodes), "token"))
	if !burstHelps {
		return "Set " + exceed + ignore
	}
	return fmt.Sprintf("Raise %s to %d. Or set ", burstSetting(&b.spec), burst) + exceed + ignore
}

func hasAllowance(s spec.Spec, nodes int) bool {
	tokens, _ := hybrid.Allowance(s, nodes)
	return tokens > 0
}

// leastBurst returns the smallest burst that gives each node an allowance. If a larger burst would refill too slowly,
// helps is false, and the result is a burst that suffices at a higher rate.
func leastBurst(s spec.Spec, nodes int) (burst int64, helps bool) {
	enough := 2 * int64(nodes-1) // Half of this burst has a token for each node but the owner.
	for burst = s.Capacity() + 1; burst <= enough; burst++ {
		if hasAllowance(withBurst(s, burst), nodes) {
			return burst, true
		}
	}
	return enough, false
}

// withBurst returns the definition after the change that burstSetting names.
func withBurst(s spec.Spec, burst int64) spec.Spec {
	rates := slices.Clone(s.Rates)
	if len(rates) == 0 {
		rates = []bucket.Rate{s.Rate}
	}
	for i, rate := range rates {
		if i == 0 && isBucket(&s) {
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
	case isBucket(s) && severalRates:
		return "burst, and the count of each further rate, at least"
	case isBucket(s):
		return "burst"
	case severalRates:
		return "the count of each rate at least"
	}
	return "the count of the rate"
}

func isBucket(s *spec.Spec) bool {
	return s.Algorithm == "" || s.Algorithm == spec.TokenBucket || s.Algorithm == spec.LeakyBucket
}
