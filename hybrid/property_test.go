package hybrid

import (
	"flag"
	"fmt"
	"math"
	"strings"
	"testing"
)

var (
	schedules = flag.Int("schedules", 2, "random fault schedules per row of the property tests")
	firstSeed = flag.Uint64("seed", 1, "first seed of the property tests")
)

const allFaults = "pabschrjklR"

// kinds are the rows of the property tests: each fault by itself, and all of them. The short form has the last.
func kinds() []string {
	if testing.Short() {
		return []string{allFaults}
	}
	return []string{"", "p", "ab", "s", "ch", "r", "j", "k", "l", "R", allFaults}
}

// worlds runs one schedule per seed and hands the finished world to done.
func worlds(t *testing.T, s schedule, done func(*world, schedule)) {
	n := *schedules
	if testing.Short() {
		n = min(n, 1)
	}
	for i := range n {
		s.seed = *firstSeed + uint64(i)
		spec := testSpec(s.rate, s.burst)
		if s.rule != nil {
			spec.Rule, spec.Rate = s.rule, s.rule.Rates[0]
		}
		spec.Mode, spec.Fallback, spec.Overshoot = s.mode, s.fallback, s.overshoot
		w := newWorld(t, s.seed, 8, 0, spec, 2)
		n := 3 + w.rng.IntN(5)
		s.run(w, n, func() { w.check(s) })
		done(w, s)
	}
}

// loads are a small burst, so that slack hides nothing, and a large one with more loss; saturating, and quiet with a
// flash just after each fault.
func loads(f func(s schedule)) {
	for _, flash := range []bool{false, true} {
		f(schedule{rate: 200, burst: 10, loss: 0.02, flash: flash})
		f(schedule{rate: 30, burst: 100, loss: 0.2, flash: flash})
	}
}

// perLoss is what a lost owner may have allowed since its last copy. That is at most a burst. With little loss of
// packets, planned changes lose nothing, and a crash loses the requests of a tick, or of five if a copy was lost.
func (s schedule) perLoss() float64 {
	switch {
	case s.loss <= 0.05 && strings.Trim(s.faults, "jlRw") == "":
		return 0
	case strings.Trim(s.faults, "chrjlRw") == "":
		return math.Min(float64(s.burst), 4*float64(s.rate)*0.5)
	}
	return float64(s.burst)
}

// TestNothingAboveTheLimit is the first promise. Owners keep to burst + rate*t, but for what a lost owner had not
// copied. Fallback wait adds nothing to that. With fallback share each node adds at most its share.
func TestNothingAboveTheLimit(t *testing.T) {
	for _, fallback := range []Fallback{FallbackWait, FallbackShare} {
		for _, mode := range []Mode{Hybrid, Strict} {
			for _, faults := range append(kinds(), string(faultRumour)) {
				t.Run(fmt.Sprintf("%v/%v/%s", fallback, mode, faults), func(t *testing.T) {
					t.Parallel()
					loads(func(s schedule) {
						s.mode, s.fallback, s.faults = mode, fallback, faults
						worlds(t, s, keptTheLimit)
					})
				})
			}
		}
	}
}

func keptTheLimit(w *world, s schedule) {
	if how := w.broken(s.overshoot*float64(s.burst), s.perLoss()); how != "" {
		w.t.Errorf("%v: %s", s, how)
	}
}

// TestExcessOfOvershoot: the allowance adds at most phi of the burst.
func TestExcessOfOvershoot(t *testing.T) {
	for _, faults := range []string{"", "a", "jl"} {
		t.Run(faults, func(t *testing.T) {
			t.Parallel()
			loads(func(s schedule) {
				s.fallback, s.faults, s.overshoot = FallbackWait, faults, 0.3
				worlds(t, s, keptTheLimit)
			})
		})
	}
}

// TestLongPartition: until grace has passed nothing is let through beyond the limit. From then on each side enforces the whole
// of it: that many times the limit, and one burst each. Grace for ever keeps to the one limit.
func TestLongPartition(t *testing.T) {
	if testing.Short() {
		t.Skip("three partitions of half a minute each take long under the race detector")
	}
	for _, forever := range []bool{false, true} {
		loads(func(s schedule) {
			s.fallback, s.faults = FallbackWait, string(faultLong)
			if forever {
				s.hook = func(e *Engine) { e.cfg.Grace = -1 }
			}
			worlds(t, s, func(w *world, s schedule) {
				var extra float64
				if !forever { // three cuts of grace + 15 s; founding takes as long as merging
					extra = 3 * 15 * float64(s.rate)
				}
				if how := w.broken(extra, s.perLoss()); how != "" {
					t.Errorf("%v, for ever %v: %s", s, forever, how)
				}
			})
		})
	}
}

// TestTheTestsBite: without any one of the engine's rules of safety, the schedules find excess.
// Package lease has such a test for its own rules.
func TestTheTestsBite(t *testing.T) {
	if testing.Short() {
		t.Skip("takes some seconds, and minutes under the race detector")
	}
	for _, c := range []struct {
		name, faults string
		off          rules
	}{{"former owner", "jR", ruleFormer}, {"lease", "p", ruleLease}, {"generation", "pabs", ruleGeneration}} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			broken := func(seed uint64, off rules) bool {
				s := schedule{seed: seed, rate: 200, burst: 10, loss: 0.02, faults: c.faults, flash: seed%2 == 0}
				spec := testSpec(s.rate, s.burst)
				spec.Fallback = FallbackWait
				w := newWorld(t, seed, 8, 0, spec, 2)
				s.hook = func(e *Engine) { e.off = off }
				s.run(w, 3+w.rng.IntN(5), nil)
				return w.broken(0, s.perLoss()) != ""
			}
			for seed := uint64(1); seed <= 60; seed++ {
				if broken(seed, c.off) && !broken(seed, 0) {
					return
				}
			}
			t.Errorf("no schedule noticed that the rule is missing")
		})
	}
}

// check holds the invariants that must be true at every moment.
func (w *world) check(s schedule) {
	for _, n := range w.nodes {
		if n.alive {
			w.checkOwner(n, s)
		}
	}
	if s.faults != string(faultLong) || s.hook != nil { // after grace each side has the whole limit
		if who := w.twoDeciders(); who != "" {
			w.t.Fatalf("%v: %s", s, who)
		}
	}
	w.checkCounters(s)
}

// checkOwner: pool + outstanding <= cap, for every ledger.
func (w *world) checkOwner(n *simNode, s schedule) {
	now := n.clock()
	for _, p := range n.e.parts {
		if !p.owned {
			continue
		}
		for _, x := range p.ledgers {
			x.refill(now)
			level, out := x.level(now), x.outstanding()
			if level > 0 && level+out > float64(s.burst)+1e-6 {
				w.t.Errorf("%v: at %d ms %s has %.3f free and %.0f out of %s", s, w.now/ms, n.name, level, out, x.key)
			}
		}
	}
}

// checkCounters: in one generation the owner knows of no more consumption than there was, and the node of no more
// credit than was granted.
func (w *world) checkCounters(s schedule) {
	for _, o := range w.nodes {
		if !o.alive {
			continue
		}
		for _, p := range o.e.parts {
			for _, x := range p.ledgers {
				for _, y := range x.entries {
					w.checkEntry(s, o, x, y)
				}
			}
		}
	}
}

func (w *world) checkEntry(s schedule, o *simNode, x *ledger, y *entry) {
	for _, n := range w.nodes {
		if n.name != y.lender || !n.alive || n.e.inc != y.inc {
			continue
		}
		a := n.e.byGen[y.gen]
		if a == nil || y.void || a.owner == nil || a.owner.name != o.name || a.ownerInc != o.e.inc {
			continue
		}
		k := a.counters()
		if y.c > k.c || y.r > k.r || y.u > k.u || a.g > y.g {
			w.t.Errorf("%v: at %.3f s %s knows G %d C %d R %d U %d of %s at %s, which has G %d C %d R %d U %d", s, float64(w.now)/float64(sec),
				o.name, y.g, y.c, y.r, y.u, x.key, n.name, a.g, k.c, k.r, k.u)
		}
	}
}
