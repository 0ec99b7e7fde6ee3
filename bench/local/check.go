package local

import (
	"fmt"
	"strings"

	"github.com/jatah-io/jatah/bench/report"
)

const (
	// behind is the multiple of a peer's time at which a run fails. The fastest peers also spend most of their time on
	// the clock, and runs differ by a factor of two.
	behind = 2
	// mostAllocs allows for the node's ticks in the background. An allocation in each decision would show as 1.
	mostAllocs = 0.05
)

// checkTake fails only on allocations and on ratios that no noise explains.
func checkTake(set report.Set) []error {
	var bad []error
	for _, c := range []string{"hot1/seq", "denied/seq"} {
		for _, p := range []string{baseline, fixedWindow, slidingWindow} {
			if allocs, ok := set.Median(c, "allocs/op", p); !ok || allocs > mostAllocs {
				bad = append(bad, fmt.Errorf("local: %s: %s allocates %.3f times per decision, want 0 (measured: %v)",
					c, p, allocs, ok))
			}
		}
	}
	for _, c := range []string{"hot1/seq", "keys10k/seq"} {
		ours, ok := set.Median(c, "cpu ns/op", baseline)
		if !ok {
			bad = append(bad, fmt.Errorf("local: %s: %s was not measured", c, baseline))
			continue
		}
		for _, p := range rivals() {
			if theirs, ok := set.Median(c, "cpu ns/op", p); ok && ours > behind*theirs {
				bad = append(bad, fmt.Errorf("local: %s: %s takes %.1f ns, %s %.1f ns", c, baseline, ours, p, theirs))
			}
		}
	}
	return bad
}

// rivals are the peers that are not ours. A run may not have measured all of them.
func rivals() []string {
	var names []string
	for _, p := range peers() {
		if !strings.HasPrefix(p.name, baseline) {
			names = append(names, p.name)
		}
	}
	return append(names, gubernatorName)
}
