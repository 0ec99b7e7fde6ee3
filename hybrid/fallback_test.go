package hybrid

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// outage is a cluster of three in which the owner of key "k" has fallen silent, but keeps its lease.
// The returned node has used so many tokens of the key before.
func outage(t *testing.T, s Spec, used int64) (n *simNode, end func()) {
	t.Helper()
	w := quiet(t, 3, 0, s)
	n = w.others("k")[0]
	if used > 0 && !n.ask("k", used).OK {
		t.Fatalf("a new key has no %d tokens", used)
	}
	w.sleep(2 * tick)
	end = w.mute(w.owner("k"))
	w.sleep(4 * tick)
	return n, end
}

// switchOff lets all engines leave out some rules.
func (w *world) switchOff(off rules) {
	for _, n := range w.alive() {
		n.e.off = off
	}
}

// needs runs a scenario twice. It must hold with the rule, and fail without it.
func needs(t *testing.T, rule rules, scenario func(off rules) (holds bool, what string)) {
	t.Helper()
	if holds, what := scenario(0); !holds {
		t.Error(what)
	}
	if holds, what := scenario(rule); holds {
		t.Errorf("the scenario does not need its rule: %s", what)
	}
}

// paced asks for "k" so many times at even intervals, and returns how many requests passed.
func (n *simNode) paced(requests int, every int64) (passed int) {
	for range requests {
		next := n.w.now + every
		passed += n.takes("k", 1)
		n.w.run(max(n.w.now, next))
	}
	return passed
}

// slowRules are limits of 90 tokens that gain next to nothing in a test, one of each kind.
func slowRules(m Mode) map[string]Spec {
	s := slow(90)
	s.Mode = m
	day, week := bucket.Per(90, 24*time.Hour), bucket.Per(300, 7*24*time.Hour)
	all := map[string]Spec{"plain": s}
	for _, name := range []string{"token_bucket", "fixed_window", "sliding_window", "sliding_log"} {
		all[name] = ruledBy(bucket.Spec{Algorithm: name, Rates: []bucket.Rate{day}}, m)
		all[name+", two rates"] = ruledBy(bucket.Spec{Algorithm: name, Rates: []bucket.Rate{day, week}}, m)
	}
	return all
}

// TestSilentOwner: the fallbacks that keep no bucket answer at once, and owe nothing.
func TestSilentOwner(t *testing.T) {
	modes(t, func(t *testing.T, m Mode) {
		for f, right := range map[Fallback]Decision{
			FallbackAllow: {OK: true, Source: SourceAllow},
			FallbackDeny:  {Source: SourceDeny, RetryAfter: time.Duration(tick)},
			FallbackWait:  {Source: SourceDeny, RetryAfter: time.Duration(tick), Err: ErrUndecided},
		} {
			s := slow(5)
			s.Mode, s.Fallback = m, f
			n, end := outage(t, s, 0)
			for range 20 {
				d, p := n.limit.Begin("k", 1)
				if p != nil || right != (Decision{OK: d.OK, Source: d.Source, RetryAfter: d.RetryAfter, Err: d.Err}) {
					t.Fatalf("%v: %+v", f, d)
				}
				n.w.sleep(tick)
			}
			if r := n.askAll(want{"api", "k", 1}); r.OK != right.OK || r.Err != right.Err {
				t.Errorf("%v, a take-all: %+v", f, r)
			}
			end()
			n.w.sleep(3 * tick)
			if passed := n.takes("k", 10); passed != 5 {
				t.Errorf("%v: %d of 5 passed afterwards", f, passed)
			}
		}
	})
}

// TestShareIsAPartOfTheLastBalance, under every rule. The owner charges all of it, once.
func TestShareIsAPartOfTheLastBalance(t *testing.T) {
	modes(t, func(t *testing.T, m Mode) {
		for name, s := range slowRules(m) {
			for used, share := range map[int]int{0: 30, 30: 20, 90: 0} {
				n, end := outage(t, s, int64(used))
				passed := n.takes("k", 100)
				n.w.sleep(3 * sec)
				d := n.ask("k", 1)
				if passed != share || d.OK || d.Err != nil || d.Source != SourceShare || d.RetryAfter <= 0 {
					t.Errorf("%s, %d used: %d passed, want %d; then %+v", name, used, passed, share, d)
				}
				if long := d.RetryAfter > ownerBackIn; long != (used == 90) {
					t.Errorf("%s, %d used: the wait is %v", name, used, d.RetryAfter)
				}
				end()
				n.w.sleep(sec)
				if rest := n.takes("k", 100); used+passed+rest != 90 {
					t.Errorf("%s: %d, %d and %d passed before, in and after the outage", name, used, passed, rest)
				}
			}
		}
	})
}

// TestShareRefills at a third of the rate, up to a third of the burst.
func TestShareRefills(t *testing.T) {
	needs(t, ruleShare, func(off rules) (bool, string) {
		n, _ := outage(t, testSpec(30, 30), 0)
		n.w.switchOff(off)
		first, steady := n.takes("k", 30), n.paced(205, 10*ms)
		n.w.sleep(5 * sec)
		got := []int{first, steady, n.takes("k", 30)}
		return slices.Equal(got, []int{10, 20, 10}), fmt.Sprint("passed at first, in 2 s, and after a rest: ", got)
	})
}

// TestShareOfAWindowIsNewWithTheWindow, and the owner charges nothing for the window that is over.
func TestShareOfAWindowIsNewWithTheWindow(t *testing.T) {
	n, end := outage(t, windowed(90, 10*time.Second, Strict), 60)
	old := n.takes("k", 100)
	n.w.run(11 * sec)
	next := n.takes("k", 100)
	end()
	n.w.sleep(sec)
	if rest := n.takes("k", 100); old != 10 || next != 30 || rest != 60 {
		t.Errorf("%d passed in the old window, %d in the next, and %d more with the owner", old, next, rest)
	}
}

// TestDearFirstRequest: it may cost all that the key had. A take-all that fails does not count as the first.
func TestDearFirstRequest(t *testing.T) {
	for name, s := range slowRules(Strict) {
		n, _ := outage(t, s, 30)
		if d := n.ask("k", 61); d.OK {
			t.Errorf("%s: 61 of 60: %+v", name, d)
		}
		b, key := slow(1), "u"
		b.Name, b.Fallback = "b", FallbackDeny
		for n.w.define(b); n.w.ownerFor("b", key) != n.w.owner("k"); {
			key += "u"
		}
		if r := n.askAll(want{"api", "k", 50}, want{"b", key, 1}); !slices.Equal(r.Violated, []string{"b"}) {
			t.Errorf("%s: a take-all with a key that is denied: %+v", name, r)
		}
		if d := n.ask("k", 50); !d.OK || d.Source != SourceShare {
			t.Errorf("%s: 50 of 60: %+v", name, d)
		}
		if d := n.ask("k", 1); d.OK {
			t.Errorf("%s: the share is in debt: %+v", name, d)
		}
	}
}

// TestDearRequestsPassAtTheRateOfTheShare: each one waits until the node's bucket is full again.
func TestDearRequestsPassAtTheRateOfTheShare(t *testing.T) {
	n, _ := outage(t, testSpec(30, 30), 0)
	for i := range 9 {
		if d := n.ask("k", 20); d.OK != (i%3 == 0) {
			t.Errorf("after %d ms: %+v", 700*i, d)
		}
		n.w.sleep(700 * ms)
	}
}

// TestGreedyKeyPaysItsDebt: it has used the whole limit at the owner, and a share beside it.
func TestGreedyKeyPaysItsDebt(t *testing.T) {
	s := testSpec(30, 30)
	s.Mode = Strict
	n, end := outage(t, s, 0)
	w, begin, passed := n.w, n.w.now, 0
	w.after(5*sec, end)
	for ; w.now < begin+10*sec; w.sleep(20 * ms) {
		passed += w.owner("k").takes("k", 100) + n.takes("k", 100)
	}
	if debt := w.owner("k").e.stats.debt.Load(); debt < 55 || passed < 325 || passed > 330 {
		t.Errorf("%d passed in 10 s, %d of them by fallback; the limit allows 330", passed, debt)
	}
}

// TestKeyWithinItsLimitPaysNoDebt: what it used in a long outage has refilled.
func TestKeyWithinItsLimitPaysNoDebt(t *testing.T) {
	two := bucket.Spec{Rates: []bucket.Rate{bucket.Per(30, time.Second), bucket.Per(3000, time.Hour)}}
	for i, s := range []Spec{testSpec(30, 30), windowed(30, time.Second, Hybrid), ruledBy(two, Hybrid)} {
		needs(t, ruleRefilled, func(off rules) (bool, string) {
			n, end := outage(t, s, 0)
			n.w.switchOff(off)
			n.w.after(10*sec, end)
			passed := n.paced(100, sec/8)
			return passed == 100, fmt.Sprintf("limit %d: %d of 100 passed at 8/s", i, passed)
		})
	}
}

// TestDebtIsChargedRateByRate: the fast rate has forgotten the outage, the slow one has not.
func TestDebtIsChargedRateByRate(t *testing.T) {
	rates := []bucket.Rate{bucket.Per(30, time.Second), bucket.Per(150, 24*time.Hour)}
	n, end := outage(t, ruledBy(bucket.Spec{Rates: rates}, Strict), 0)
	during := n.paced(60, sec/8)
	end()
	n.w.sleep(sec / 2)
	if burst, rest := n.takes("k", 30), n.paced(100, sec/8); during != 50 || burst != 30 || rest != 70 {
		t.Errorf("%d passed in the outage, %d at once after it, and %d later", during, burst, rest)
	}
}

// TestOneOfTwoUsesTheWholeLimit after three seconds without a lease, and half of it before.
func TestOneOfTwoUsesTheWholeLimit(t *testing.T) {
	needs(t, rulePair, func(off rules) (bool, string) {
		w := quiet(t, 2, 0, testSpec(20, 20))
		w.switchOff(off)
		dead := w.named(w.nodes[0].e.status.Coordinator)
		dead.kill()
		dead.hostDown = true
		w.sleep(sec)
		n := w.alive()[0]
		half := n.paced(205, 10*ms)
		w.sleep(sec)
		whole := n.paced(203, 10*ms)
		return half == 30 && whole == 60, fmt.Sprintf("%d passed in 2 s, and later %d", half, whole)
	})
}

// TestDryRunPassesWithoutAnOwner, and says that the request would not have passed.
func TestDryRunPassesWithoutAnOwner(t *testing.T) {
	for _, f := range []Fallback{FallbackShare, FallbackWait, FallbackDeny} {
		s := slow(5)
		s.Fallback, s.DryRun = f, true
		n, _ := outage(t, s, 5)
		if d := n.ask("k", 1); !d.OK || !d.DryRun || d.Err != nil {
			t.Errorf("%v: %+v", f, d)
		}
		if r := n.askAll(want{"api", "k", 1}); !r.OK || r.Err != nil || !r.Decisions[0].DryRun {
			t.Errorf("%v, a take-all: %+v", f, r)
		}
	}
}

// TestShareIsNotGivenAgainUnderTheNextOwner, if that one is silent too.
func TestShareIsNotGivenAgainUnderTheNextOwner(t *testing.T) {
	w := quiet(t, 4, 0, slow(80))
	o := w.owner("k")
	heir, _ := o.e.ring.Heir(o.e.partOf(o.e.hash(o.limit, "k")))
	n := slices.DeleteFunc(w.others("k"), func(n *simNode) bool { return n.name == heir })[0]
	end := w.mute(n)
	w.sleep(4 * tick)
	first := n.takes("k", 100)
	o.kill()
	w.sleep(2 * sec)
	again := n.takes("k", 100)
	end()
	w.sleep(sec)
	if rest := n.takes("k", 100); first != 20 || again != 0 || rest != 60 {
		t.Errorf("%d passed under the first owner, %d under the next, and %d when it answered", first, again, rest)
	}
}
