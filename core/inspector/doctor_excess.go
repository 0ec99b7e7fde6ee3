package inspector

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/spec"
)

// checkExcess looks among this node's definitions for bursts that mode hybrid can more than double.
func (w *review) checkExcess() {
	sortFunc(w.specs, func(a, b spec.Spec) int { return cmp.Compare(a.Name, b.Name) })
	for _, limit := range w.specs {
		w.checkExcessOf("The limit", limit, spec.Quota{})
		for _, name := range slices.Sorted(maps.Keys(limit.Plans)) {
			w.checkExcessOf(fmt.Sprintf("The plan %s of the limit", name), limit, limit.Plans[name])
		}
		for _, o := range limit.Overrides {
			if own := (spec.Quota{Rate: o.Rate, Rates: o.Rates, Burst: o.Burst}); !spec.IsZero(own) {
				w.checkExcessOf(fmt.Sprintf("The override for %.80q of the limit", cmp.Or(o.Key, o.Prefix)), limit, own)
			}
		}
	}
}

// checkExcessOf checks one quota of a limit. It assumes a cost of 1, because each request may choose its own.
func (w *review) checkExcessOf(subject string, limit spec.Spec, plan spec.Quota) {
	s, _ := limit.Under(plan) // the limit is valid
	nodes := w.info.K
	if excess := hybrid.Excess(s, nodes, 1); excess > s.Capacity() {
		w.problem("excess", nil,
			fmt.Sprintf("%s %s has a burst of %d, which is too small for %d nodes. "+
				"In mode hybrid, a key may exceed the limit by %d tokens.", subject, s.Name, s.Capacity(), nodes, excess),
			fmt.Sprintf("Raise %s to %d, so that the excess is at most one burst. Or remove the mode: "+
				"the limit is then exact, but most decisions wait.", burstSetting(&s), minHybridBurst(nodes)))
	}
}

// minHybridBurst returns the smallest burst b that is at least its excess, which is nodes-1-b/2.
func minHybridBurst(nodes int) int64 { return 2 * int64(nodes) / 3 }
