package hybrid

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/longer"
)

// ordinaryRules are limits as people have them. All have standing credit.
var ordinaryRules = []string{
	"100/m",
	"100/10s",
	"120/5s,algorithm=fixed_window",
	"100/5s,algorithm=sliding_window",
	"60/5s,algorithm=sliding_log",
	"50/s+200/20s",
	"60/2s+200/10s,algorithm=fixed_window",
}

// rushWorld has 2 to 12 nodes and a spare one. Its users are idle, and then rush to their limits.
func rushWorld(t testing.TB, seed uint64, rule string, leastNodes int) (w *world, nodes int) {
	nodes = leastNodes + int(seed*7%uint64(13-leastNodes))
	t.Logf("%d nodes, %s", nodes, rule)
	w = newWorld(t, seed, nodes+1, ruledBy(rule), 24)
	w.start(nodes).lease()
	turn := 0
	w.every(4*tick, func() {
		turn++
		i := turn % len(w.keys)
		w.rush(w.keys[i], i%2 == 0)
	})
	w.every(5*tick, func() { // this keeps most leases alive
		for _, n := range w.alive() {
			if n.serves() {
				n.take(fmt.Sprint("modest-", w.rng.IntN(500)), 1, func(Decision) {})
			}
		}
	})
	return w, nodes
}

// rush sends requests of mixed costs to all nodes within one tick, or in one moment.
// A greedy user asks for twice the limit. Any other asks for just what an innocent user may have.
func (w *world) rush(key string, greedy bool) {
	tokens := 2 * w.spec.Capacity()
	if !greedy {
		lag := w.judge.Lag.Seconds() * w.rule(w.spec).PerSecond()
		tokens = int64(w.twin(key).Room(worldEpoch+w.now)) - int64(lag)
	}
	within, mostCost := tick*w.rng.Int64N(2), 1+4*w.rng.Int64N(3)
	for tokens > 0 {
		cost := min(tokens, 1+w.rng.Int64N(mostCost))
		tokens -= cost
		w.after(w.uniform(within), func() {
			if n := w.nodes[w.rng.IntN(len(w.nodes))]; n.serves() {
				n.take(key, cost, func(Decision) {})
			}
		})
	}
}

// eachRush runs a row of a property test with some of the rules. The seed chooses which.
func eachRush(t *testing.T, row string, rules int, test func(t *testing.T, seed uint64, rule string)) {
	for i := range uint64(rules) {
		eachSeed(t, fmt.Sprint(row, ",", i), func(t *testing.T, seed uint64) {
			seed = seed*uint64(rules) + i + uint64(row[0])
			test(t, seed, ordinaryRules[seed%uint64(len(ordinaryRules))])
		})
	}
}

func TestRushesKeepBothPromises(t *testing.T) {
	eachRush(t, "quiet", len(ordinaryRules), func(t *testing.T, seed uint64, rule string) {
		w, _ := rushWorld(t, seed, rule, 2)
		w.sleep(15 * sec)
		w.verify(0)
		if local, all := w.sources[SourceLocal], w.sources[SourceLocal]+w.sources[SourceOwner]; local < all/10 ||
			w.judge.Excused > 0 || w.judge.Served == 0 {
			t.Errorf("sources %v: %v", w.sources, &w.judge)
		}
	})
}

func TestRushesDuringPlannedChanges(t *testing.T) {
	longer.Only(t)
	rushDuringPlannedChanges(t, 3, 0)
}

// rushDuringPlannedChanges plays so many rushes for each kind of change. None may break a promise.
func rushDuringPlannedChanges(t *testing.T, rushes int, handOffDelay int64) {
	for _, change := range []rune{faultJoin, faultLeave, faultRolling} {
		eachRush(t, string(change), rushes, func(t *testing.T, seed uint64, rule string) {
			w, nodes := rushWorld(t, seed, rule, 3)
			w.handOffDelay = handOffDelay
			w.sleep(2*sec - w.uniform(tick/4)) // a rush is about to begin
			w.strike(change, nodes)
			w.sleep(12 * sec)
			w.verify(0)
		})
	}
}

// These limits are too slow for granted credit, whose last uses count under the new limit.
func TestRushesDuringChangesOfTheLimit(t *testing.T) {
	longer.Only(t)
	for i, format := range []string{"%d/m", "%d/40s,algorithm=fixed_window", "%d/40s,algorithm=sliding_log",
		"%d/40s+600/5m"} {
		eachSeed(t, fmt.Sprint(i), func(t *testing.T, seed uint64) {
			w, _ := rushWorld(t, 4*seed+uint64(i), fmt.Sprintf(format, 100), 2)
			for _, tokens := range []int{300, 60, 200, 100} {
				for _, key := range w.keys { // an idle key would skip the last definition, and the checker would not
					w.peek(key)
				}
				w.sleep(3*sec - w.now%(4*tick) + w.uniform(tick)) // into a rush
				// The judge could not tell under which limit an answer was decided that is on its way.
				w.until(sec, "all answers", func() bool {
					return !slices.ContainsFunc(w.alive(), func(n *simNode) bool { return n.e.asks.Waiting() > 0 })
				})
				w.define(ruledBy(fmt.Sprintf(format, tokens)))
			}
			w.sleep(2 * sec)
			// This judge counts a token from its answer on, so it lacks the refill of a round trip.
			if w.judge.Excess > w.rule(w.spec).PerSecond()*3*float64(roundTrip)/float64(sec) || w.judge.Refused > 0 {
				t.Error(&w.judge)
			}
		})
	}
}

// Each silent node may add its standing credit. A lost owner adds what its backup lacked, as it does without.
func TestRushesUnderFaults(t *testing.T) {
	for _, fault := range []string{"loss", "p", "a", "b", "s", "c", "h", "r"} {
		eachRush(t, fault, 2, func(t *testing.T, seed uint64, rule string) {
			longer.Unless(t, fault == "loss" || fault == "c")
			w, nodes := rushWorld(t, seed, rule, 3)
			w.watchOwners(true)
			w.sleep(2*sec - w.uniform(tick/4))
			silent := nodes - 1
			if strings.Contains("bschr", fault) {
				silent = 1
			}
			if fault == "loss" {
				w.loss = 0.2
			} else {
				w.strike(rune(fault[0]), nodes)
			}
			w.sleep(12 * sec)
			allowance, _ := w.spec.StandingCredit(nodes)
			w.verifyFaults(float64(int64(silent)*allowance), float64(w.spec.Capacity()))
		})
	}
}
