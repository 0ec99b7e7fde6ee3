package hybrid

import (
	"cmp"
	"fmt"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// The simulator checks bounds. These tests check efficiency: how much of a limit is used, and how many decisions are
// local.

func TestASaturatedLimitIsUsedUp(t *testing.T) {
	const nodes = 10
	anyNode := func(w *world) int { return w.rng.IntN(nodes) }
	for name, c := range map[string]struct {
		burst int64
		loss  float64
		node  func(*world) int // that gets the next request
	}{
		"even":   {1000, 0, anyNode},
		"lossy":  {100, 0.2, anyNode},
		"moving": {200, 0, func(w *world) int { return int(w.now/sec) % nodes }},
		"skewed": {200, 0, func(w *world) int {
			if w.rng.IntN(10) > 0 {
				return 0
			}
			return 1 + w.rng.IntN(nodes-1)
		}},
	} {
		for _, overshoot := range scale.Rows(1, 0, 0.1) {
			t.Run(fmt.Sprint(name, ",overshoot=", overshoot), func(t *testing.T) {
				s := testSpec(1000, c.burst)
				s.Overshoot = overshoot
				w := quiet(t, nodes, 0, s)
				w.loss = c.loss
				for end := scale.Pick(4*sec, 20*sec); w.now < end; w.sleep(w.uniform(2 * sec / 3000)) {
					w.nodes[c.node(w)].take("k", 1, func(Decision) {})
				}
				if got := w.judge.Utilization(); got < 0.99 {
					t.Errorf("%.4f of the limit was used, want at least 0.99", got)
				}
				if c.loss == 0 { // otherwise the fallback adds shares
					w.verify(overshoot * float64(c.burst))
				}
			})
		}
	}
}

func TestTrafficWithinTheLimitIsDecidedLocally(t *testing.T) {
	for _, c := range []struct {
		spec             Spec
		perSecond, local float64
		lasts            int64
	}{
		{testSpec(1000, 1000), 700, 0.99, 10 * sec},
		{testSpec(10, 50), 5, 0.75, scale.Pick(40*sec, 200*sec)}, // each node sees the key only every other second
	} {
		w := quiet(t, 10, 0, c.spec)
		w.load(c.perSecond, 10, func() bool { return true })
		w.run(c.lasts)
		if got := float64(w.sources[SourceLocal]) / float64(w.offered); got < c.local {
			t.Errorf("%v: %.4f of the decisions were local, want %v", w.rule(c.spec), got, c.local)
		}
		w.verify(0)
	}
}

// An overload is refused in memory for some milliseconds at a time. Averages and weighted windows lose by that.
func TestRulesAreUsedUp(t *testing.T) {
	least := map[string]float64{"sliding_window": 0.95, "burst_average": 0.9}
	for _, mode := range scale.Rows(1, Hybrid, Strict) {
		for _, rule := range []string{
			"200/4s,algorithm=fixed_window",
			"60/s,algorithm=sliding_window",
			"80/2s,algorithm=sliding_log",
			"100/s,algorithm=leaky_bucket,burst=20",
			"50/s,algorithm=burst_average,burst=50,burst_rate=200/s,burst_threshold=25/s,burst_time=4s",
			"100/s+500/10s",
			"60/s+400/10s,algorithm=fixed_window",
		} {
			w := quiet(t, 3, 0, ruledBy(rule).in(mode, FallbackShare))
			w.load(4*w.rule(w.spec).PerSecond(), 3, func() bool { return true })
			w.run(20 * sec)
			if got := w.judge.Utilization(); got < cmp.Or(least[w.spec.Algorithm], 0.98) {
				t.Errorf("%s, %v: %.3f of the limit was used", rule, mode, got)
			}
			w.verify(0)
		}
	}
}
