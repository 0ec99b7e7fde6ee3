package hybrid

import (
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// TestDebtIsRepaidByRefill: a charge after the fact takes the balance below zero; requests are refused until it is repaid, on
// every node, and no longer.
func TestDebtIsRepaidByRefill(t *testing.T) {
	modes(t, func(t *testing.T, m Mode) {
		for _, by := range []string{"owner", "another"} {
			s := testSpec(10, 10)
			s.Mode = m
			w := quiet(t, 3, 0, s)
			n, other := w.owner("k"), w.others("k")[1]
			if by == "another" {
				n = w.others("k")[0]
			}
			n.ask("k", 10)
			w.sleep(2 * tick) // 2 tokens, less what waited for the report
			start := w.now
			if d := n.charge("k", 20); !d.OK || d.Remaining != 0 || d.RetryAfter != 0 {
				t.Errorf("charge: %+v", d)
			}
			pool, out := w.balance("k")
			if pool+out > -17.5 || pool+out < -20 {
				t.Fatalf("the pool has %.3f, %.0f are out", pool, out)
			}
			whole := int64((1 - pool - out) / 10 * float64(sec)) // until there is one token
			for w.now < start+whole-10*ms {
				if d := other.ask("k", 1); d.OK {
					t.Fatalf("%v after the charge a request passed: %+v", time.Duration(w.now-start), d)
				}
				w.sleep(5 * ms)
			}
			w.sleep(tick + 10*ms) // the denial of an overload stands for a tick
			if d := other.ask("k", 1); !d.OK {
				t.Errorf("the debt is repaid: %+v", d)
			}
		}
	})
}

// TestDebtOfAnySizeIsTold: a debt beyond what a message can say does not make the message unreadable.
func TestDebtOfAnySizeIsTold(t *testing.T) {
	w := quiet(t, 3, 0, slow(10))
	n := w.others("k")[0]
	for range 12 {
		n.charge("k", maxBurst)
	}
	w.sleep(sec)
	for _, o := range w.nodes {
		if x := o.e.stats.malformed.Load(); x != 0 {
			t.Errorf("%s could not read %d messages", o.name, x)
		}
	}
	if d := n.ask("k", 1); d.OK || d.Err != nil {
		t.Errorf("a key in debt: %+v", d)
	}
}

// TestAllowanceIsSpentOnceUntilCharged: floor(phi*b/K) tokens beyond credit, without waiting for the owner; again when it
// has charged them; and not at all when the balance seen last was low.
func TestAllowanceIsSpentOnceUntilCharged(t *testing.T) {
	s := slow(12)
	s.Overshoot = 0.5
	w := quiet(t, 3, 0, s)
	n := w.others("k")[0]
	at := w.now
	for i := range 2 { // floor(0.5 * 12 / 3)
		if d, p := n.limit.Begin("k", 1); p != nil || !d.OK || d.Source != SourceLocal || d.MaxExcess != 6 {
			t.Fatalf("token %d of the allowance: %+v", i+1, d)
		}
	}
	d, p := n.limit.Begin("k", 1)
	if p == nil {
		t.Fatalf("the allowance is spent, this must ask: %+v", d)
	}
	if d = w.await(p); !d.OK || d.Source != SourceOwner || w.now == at {
		t.Errorf("the owner has tokens: %+v", d)
	}
	w.sleep(3 * tick)
	if pool, out := w.balance("k"); !near(pool+out, 9) || n.credit("k") < 0 {
		t.Errorf("3 of 12 were used: the pool has %.3f, %.0f are out; the node has %d", pool, out, n.credit("k"))
	}
	// Down to half of the burst and below nothing is spent ahead.
	for _, o := range w.nodes {
		o.takes("k", 12)
	}
	w.sleep(3 * tick)
	used := n.e.stats.debt.Load()
	for range 10 {
		if d := n.ask("k", 1); d.OK {
			t.Errorf("nothing is left: %+v", d)
		}
	}
	if n.credit("k") < 0 || n.e.stats.debt.Load() != used {
		t.Errorf("spent ahead at a low balance: %d", n.credit("k"))
	}
}

// TestFlashOfAllowances: all nodes at once spend what is theirs and no more: phi of the burst above it.
func TestFlashOfAllowances(t *testing.T) {
	s := slow(30)
	s.Overshoot = 0.2
	w := quiet(t, 3, 0, s)
	passed := 0
	for round := range 20 {
		for _, n := range w.nodes {
			for range 50 {
				if d, p := n.limit.Begin("k", 1); p != nil {
					n.pending = append(n.pending, &pendingTake{key: "k", w: p, at: w.now, cost: 1})
				} else if d.OK {
					passed++
				}
			}
		}
		w.meter["k"] = &meter{burst: 30}
		w.sleep(20 * ms)
		passed += w.meter["k"].n
		if round == 0 && passed < 30 {
			t.Errorf("only %d passed at once", passed)
		}
	}
	if passed > 36 || passed < 30 {
		t.Errorf("%d passed, at most 30 + 6 are promised", passed)
	}
}

// TestSplitFollowsTheMembers: one node alone of three admits a third, all together the whole, and shares follow
// K once everybody has heard of the change.
func TestSplitFollowsTheMembers(t *testing.T) {
	for nodes := 1; nodes <= 7; nodes++ {
		for _, b := range []int64{1, 5, 7, 100} {
			s := slow(b)
			s.Mode = Split
			w := newWorld(t, *firstSeed, nodes, 0, s, 1)
			w.start(nodes)
			before := w.messages
			for i := range 10 {
				k, sum := fmt.Sprint("k", i), 0
				for _, n := range w.nodes {
					own := n.takes(k, 200)
					if int64(own) != b/int64(nodes) && int64(own) != b/int64(nodes)+1 {
						t.Errorf("%s of %d admits %d of %d", n.name, nodes, own, b)
					}
					sum += own
				}
				if int64(sum) != b {
					t.Errorf("%d nodes admit %d of %d", nodes, sum, b)
				}
			}
			if w.messages != before {
				t.Errorf("split mode sent %d messages", w.messages-before)
			}
		}
	}
	s := Spec{Name: "api", Rate: bucket.Per(60, time.Second), Burst: 60, Mode: Split}
	w := quiet(t, 3, 0, s)
	k := w.keys[0]
	n := w.nodes[0]
	if x := n.takes(k, 100); x != 20 {
		t.Errorf("one of three admits %d of 60", x)
	}
	w.nodes[1].kill()
	w.nodes[2].kill()
	w.detect()
	w.sleep(8 * sec)
	if x := n.takes(k, 100); x != 60 {
		t.Errorf("the last of three admits %d of 60", x)
	}
	w.revive(w.nodes[1])
	w.sleep(4 * sec)
	a, b := n.takes(k, 100), w.nodes[1].takes(k, 100)
	if a != 30 || b != 30 {
		t.Errorf("two nodes admit %d and %d of 60", a, b)
	}
	if x := w.worst(); x > 1e-6 {
		t.Errorf("excess %.3f", x)
	}
}
