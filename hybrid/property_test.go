package hybrid

import (
	"cmp"
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/longer"
)

var schedules = flag.Uint64("schedules", 1, "random schedules for each row of the property tests")

const allFaults = "pabschrjklR"

// faultRows are each kind of fault by itself, and all of them. Without -long, there is only the last.
func faultRows(long bool) []string {
	if !long {
		return []string{allFaults}
	}
	return []string{"", "p", "ab", "s", "ch", "r", "j", "k", "l", "R", "w", allFaults}
}

// eachSeed runs one row of a property test. The name of a subtest ends with the -seed that repeats it.
func eachSeed(t *testing.T, row string, test func(t *testing.T, seed uint64)) {
	for seed := *firstSeed; seed < *firstSeed+*schedules; seed++ {
		t.Run(fmt.Sprintf("%s,seed=%d", row, seed), func(t *testing.T) { test(t, seed) })
	}
}

// suffer lets three faults of the given kinds strike the first nodes, about 15 s apart. It calls struck after each.
func (w *world) suffer(faults string, nodes int, struck func()) {
	gap, long := 14*sec, faults == string(faultLong)
	if long {
		gap = 45 * sec
	}
	w.watchOwners(!long || w.cfg.Grace < 0) // after grace each side has its owners
	if w.sleep(3 * sec); faults == "" {
		struck()
		w.sleep(2 * sec)
		return
	}
	for range 3 {
		w.sleep(w.uniform(2 * sec))
		w.strike(rune(faults[w.rng.IntN(len(faults))]), nodes)
		w.after(w.uniform(50*ms), struck)
		w.sleep(gap)
	}
}

// schedule is one random run of 3 to 7 nodes. Two keys ask for four times their limit, and one stays within it.
type schedule struct {
	spec    Spec
	loss    float64
	faults  string // kinds to draw from
	flash   bool   // the greedy keys come only just after each fault, so they find full buckets
	forever bool   // grace has no end

	handOffDelay int64 // see world.handOffDelay
}

// variant is one of eight schedules. A small burst lets no slack hide anything. A large one meets more loss.
func variant(i uint64, faults string, f Fallback) schedule {
	s := schedule{spec: testSpec(200, 10), loss: 0.02, faults: faults, flash: i&2 == 0}
	if i&1 != 0 {
		s.spec, s.loss = testSpec(30, 100), 0.2
	}
	s.spec = s.spec.in(Mode(i>>2&1), f)
	return s
}

// play runs the schedule and looks at both promises. Owners may allow extra tokens beyond the limit.
func (s schedule) play(t testing.TB, seed uint64, extra float64) {
	w := newWorld(t, seed, 8, s.spec, 2)
	nodes, rate, flashUntil := 3+w.rng.IntN(5), w.rule(s.spec).PerSecond(), int64(0)
	t.Logf("%d nodes, %v, %v, loss %v, flash %v", nodes, w.rule(s.spec), s.spec.Mode, s.loss, s.flash)
	w.handOffDelay = s.handOffDelay
	if w.loss = s.loss; s.forever {
		w.cfg.Grace = -1
	}
	if r := s.spec; r.BurstTime > 0 {
		// A token that is counted a moment later can move the end of a burst by one of the 16 slices.
		slice := (float64(r.BurstRate.Count) - rate) * r.BurstTime.Seconds() / 16
		extra, w.judge.Lag = extra+slice, time.Duration((slice+5)/rate*float64(sec))
	}
	w.start(nodes)
	w.load(8*rate, nodes, func() bool { return !s.flash || w.now < flashUntil })
	w.every(int64(4*float64(sec)/rate), func() {
		if n := w.nodes[w.rng.IntN(nodes)]; n.serves() {
			n.take("modest", 1, func(Decision) {})
		}
	})
	w.suffer(s.faults, nodes, func() { flashUntil = w.now + sec + w.uniform(7*sec) })
	w.verifyFaults(extra, s.perLoss(rate))
}

// perLoss is what a lost owner may have allowed since its last backup. That is at most a burst. With little loss of
// packets, planned changes lose nothing, and a crash loses the requests of five ticks at most.
func (s schedule) perLoss(rate float64) float64 {
	switch {
	case s.spec.Fallback == FallbackWait && !strings.Contains(s.faults, "L"):
		return 0
	case s.loss <= 0.05 && strings.Trim(s.faults, "jlRw") == "":
		return 0
	case strings.Trim(s.faults, "chrjlRw") == "":
		return min(float64(s.spec.Capacity()), 4*rate*0.5)
	}
	return float64(s.spec.Capacity())
}

// TestNothingAboveTheLimit is the first promise. With fallback wait, owners keep to burst + rate*t. With fallback
// share, a lost owner adds what its backup lacked, and each node adds at most its share.
func TestNothingAboveTheLimit(t *testing.T) {
	for j, f := range []Fallback{FallbackWait, FallbackShare} {
		for i, faults := range faultRows(longer.On()) {
			eachSeed(t, f.String()+","+faults, func(t *testing.T, seed uint64) {
				variant(seed+uint64(i+5*j), faults, f).play(t, seed, 0)
			})
		}
	}
}

func TestExcessOfOvershoot(t *testing.T) {
	longer.Only(t)
	for i, faults := range []string{"", "a", "jl"} {
		eachSeed(t, faults, func(t *testing.T, seed uint64) {
			s := variant((seed+uint64(i))%4, faults, FallbackWait)
			s.spec.Overshoot = 0.3
			s.play(t, seed, 0.3*float64(s.spec.Capacity()))
		})
	}
}

// After grace each side of a partition has the whole limit, here for three times 15 s. Grace for ever keeps one limit.
func TestLongPartition(t *testing.T) {
	longer.Only(t)
	eachSeed(t, "grace", func(t *testing.T, seed uint64) {
		s := variant(seed+2, string(faultLong), FallbackWait)
		s.play(t, seed, 3*15*float64(s.spec.Rate.Count))
	})
	eachSeed(t, "for ever", func(t *testing.T, seed uint64) {
		s := variant(seed+2, string(faultLong), FallbackWait)
		s.forever = true
		s.play(t, seed, 0)
	})
}

// fastRules have windows that are shorter than the gaps between faults, and small amounts.
var fastRules = []string{
	"200/4s,algorithm=fixed_window",
	"60/s,algorithm=sliding_window",
	"80/2s,algorithm=sliding_log",
	"100/s,algorithm=leaky_bucket,burst=20",
	"50/s,algorithm=burst_average,burst=50,burst_rate=200/s,burst_threshold=25/s,burst_time=4s",
	"100/s+500/10s",
	"60/s+400/10s,algorithm=fixed_window",
}

// TestNoRuleLetsMoreThrough is TestNothingAboveTheLimit for every other algorithm.
func TestNoRuleLetsMoreThrough(t *testing.T) {
	for i, rule := range fastRules {
		for j, f := range []Fallback{FallbackWait, FallbackShare} {
			eachSeed(t, fmt.Sprint(f, ",", i), func(t *testing.T, seed uint64) {
				longer.Unless(t, i%3 == j)
				v := int(seed) + i + 5*j
				schedule{spec: ruledBy(rule).in(Mode(v/4%2), f), loss: 0.05, flash: f == FallbackShare || v%2 == 0,
					faults: []string{"pab", "schr", "jlR", allFaults}[v%4]}.play(t, seed, 0)
			})
		}
	}
}

// An overload is refused in memory for some milliseconds at a time. Averages and weighted windows lose by that.
func TestRulesAreUsedUp(t *testing.T) {
	longer.Only(t)
	least := map[string]float64{"sliding_window": 0.95, "burst_average": 0.9}
	for _, mode := range []Mode{Hybrid, Strict} {
		for _, rule := range fastRules {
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

func TestDailyQuotasUnderOverlappingFaults(t *testing.T) {
	longer.Only(t)
	for i, s := range dayLimits()[4:8] {
		eachSeed(t, s.Name, func(t *testing.T, seed uint64) {
			w := newWorld(t, 4*seed+uint64(i), 5, s.in(Hybrid, FallbackWait), 8)
			w.cfg.Grace, w.loss = 10*time.Minute, 0.02
			w.start(4).watchOwners(true)
			w.load(30, 4, func() bool { return true })
			for range 5 {
				w.sleep(w.uniform(8 * sec))
				w.strike(rune("pasrjkwl"[w.rng.IntN(8)]), 4)
			}
			w.sleep(30 * sec)
			w.verifyFaults(0, 3) // faults that overlap can leave only a former backup
		})
	}
}

// Nodes are cut off just when others come back. A record remembers only its last owners, so some use may be lost.
func TestRemovalsDuringMergesChargeNothingTwice(t *testing.T) {
	longer.Only(t)
	for i := range uint64(4) {
		eachSeed(t, fmt.Sprint(i), func(t *testing.T, seed uint64) {
			w, on := newWorld(t, 4*seed+i, 5, slow(2000), 10), true
			w.cfg.Grace = time.Second
			w.start(5).load(200, 5, func() bool { return on })
			for range 6 {
				x := w.nodes[w.rng.IntN(5)]
				w.isolate(x)
				w.sleep(w.uniform(sec))
				w.isolate(w.nodes[w.rng.IntN(5)])
				w.sleep(sec + w.uniform(4*sec)) // often beyond grace
				w.mend()
				for end, old := w.now+sec, x.e.members.Routes(); x.e.members.Routes() == old && w.now < end; {
					w.step()
				}
				w.sleep(w.uniform(8 * ms))
			}
			on = false
			w.sleep(5 * sec)
			for _, key := range w.keys {
				if got, used := w.counted(key), w.twin(key).used; got > used || got < used/2 {
					t.Fatalf("%s has used %d, and was charged %d", key, used, got)
				}
			}
		})
	}
}

// oneCrash kills an owner in the middle of a flash. Fallback wait lets nothing through twice, on credit or not.
func oneCrash(t testing.TB, seed uint64, s Spec) {
	nodes := 2 + int(seed%4)
	w := newWorld(t, seed, nodes, s.in(Hybrid, FallbackWait), 1).start(nodes)
	w.loss = 0.02 * float64(w.rng.IntN(2))
	w.load(1000, nodes, func() bool { return true })
	w.sleep(50*ms + w.uniform(400*ms))
	o, x := w.owner(w.keys[0]), w.twin(w.keys[0])
	o.kill()
	if o.hostDown = nodes > 2 && w.rng.IntN(2) == 0; w.rng.IntN(2) == 0 {
		w.after(w.uniform(sec), func() { w.revive(o) })
	}
	w.sleep(4 * sec)
	// The dead node takes its credit along, and the tokens of the answers that it had not sent.
	least := s.Capacity() - int64(w.rule(s).PerSecond()) - 20
	if got := w.excess(); got > 1e-6 || x.used < least {
		t.Errorf("%d tokens passed, %.2f of them beyond the limit; want at least %d and none", x.used, got, least)
	}
}

func TestOneCrashLetsNothingThroughTwice(t *testing.T) {
	for i, s := range []Spec{slow(600), testSpec(50, 600), ruledBy("600/20s,algorithm=fixed_window"),
		ruledBy("600/20s,algorithm=sliding_log")} {
		eachSeed(t, fmt.Sprint(i), func(t *testing.T, seed uint64) {
			for j := range uint64(4) {
				oneCrash(t, 4*seed+j, s)
			}
		})
	}
}

// The owner dies with a burst that its backup lacks. The acting owner and the new owner share one more, although they
// overlap while the new membership view spreads.
func TestOneCrashCostsOneBurst(t *testing.T) {
	eachSeed(t, "window", func(t *testing.T, seed uint64) {
		for i := range uint64(4) {
			nodes, s := 3+int(i), ruledBy("100/h,algorithm=sliding_log").in(Mode(i%2), FallbackShare)
			w := newWorld(t, 8*seed+i, nodes, s, 1).start(nodes)
			w.lease()
			w.watchOwners(true)
			w.sleep(tick + w.uniform(tick))
			o := w.owner(w.keys[0])
			o.takes(w.keys[0], 100)
			o.kill()
			w.load(2000, nodes, func() bool { return true })
			w.sleep(sec)
			w.verifyFaults(1, 100) // the acting owner assumes that a take which got no answer may have been counted
		}
	})
}
