package hybrid

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/jatah-io/jatah/hybrid/internal/safeguard"
)

// sabotage is a test whose worlds lack a safeguard. It notes a failure instead of reporting it.
type sabotage struct {
	testing.TB
	off     safeguard.Set
	failure string
}

func (s *sabotage) Error(args ...any) {
	s.failure = fmt.Sprint(args...)
	runtime.Goexit()
}

func (s *sabotage) Errorf(format string, args ...any) { s.Error(fmt.Sprintf(format, args...)) }
func (s *sabotage) Fatalf(format string, args ...any) { s.Errorf(format, args...) }

// TestTheTestsBite plays a scenario for each safeguard. It must pass with the safeguard, and fail without it.
// Package lease has such a test for its own rules.
func TestTheTestsBite(t *testing.T) {
	for i, c := range []struct {
		name     string
		off      safeguard.Set
		scenario func(testing.TB)
	}{
		{"former", safeguard.Former, slowHandOff},
		{"lease", safeguard.Lease, ownerCutOff},
		{"backup", safeguard.Backup, func(t testing.TB) { keepsBalances(t, slow(90), changes["crash"]) }},
		{"confirm", safeguard.Confirm, crashAfterTheAnswer},
		{"merge", safeguard.Merge, func(t testing.TB) { keepsBalances(t, slow(90), changes["late hand-off"]) }},
		{"reserve", safeguard.Reserve, creditElsewhere},
		{"write-off", safeguard.WriteOff, holderDies},
		{"expire", safeguard.Expire, holderCutOff},
		{"recall", safeguard.Recall, creditElsewhere},
		{"share", safeguard.Share, shareRefills},
		{"pair", safeguard.Pair, oneOfTwo},
		{"debt", safeguard.Debt, greedyKeyPays},
		{"refilled", safeguard.Refilled, modestKeyPaysNothing},
		{"undo", safeguard.Undo, undecidedCostsNothing},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.off != 1<<i {
				t.Fatal("the safeguard before this one has no scenario")
			}
			c.scenario(t)
			s, done := &sabotage{TB: t, off: c.off}, make(chan struct{})
			go func() {
				defer close(done)
				c.scenario(s)
			}()
			if <-done; s.failure == "" {
				t.Error("the scenario passes without the safeguard")
			}
			t.Log("without the safeguard:", s.failure)
		})
	}
}

// slowHandOff asks a newcomer for keys whose records are still on their way.
func slowHandOff(t testing.TB) {
	w := usedWorld(t, 3, slow(90).in(Hybrid, FallbackWait))
	w.holdRecords()
	w.revive(w.nodes[3])
	w.until(2*sec, "the join", func() bool { return w.nodes[3].e.Info().Lease > 0 })
	for _, key := range w.keys {
		w.nodes[3].take(key, 90, func(Decision) {})
	}
	w.sleep(10 * ms)
	w.mend()
	w.sleep(sec)
	w.verify(0)
	w.verifyQuotas()
}

// ownerCutOff asks an owner at the moment at which the others have replaced it.
func ownerCutOff(t testing.TB) {
	w := quiet(t, 3, 0, slow(90).in(Hybrid, FallbackDeny))
	o, backup, _ := w.roles("k")
	w.isolate(o)
	w.sleep(2 * sec)
	expect(t, "passed at the new owner and the old", []int{backup.takes("k", 100), o.takes("k", 100)}, 90, 0)
}

func crashAfterTheAnswer(t testing.TB) {
	w := quiet(t, 3, 0, slow(90).in(Hybrid, FallbackWait))
	w.owner("k").ask("k", 60)
	w.owner("k").kill()
	w.sleep(sec)
	w.verifyQuotas()
}

// borrowed is a world in which the returned node has credit for "k". That node is neither owner nor backup.
func borrowed(t testing.TB, s Spec) (*world, *simNode) {
	w := quiet(t, 3, 0, s)
	_, _, n := w.roles("k")
	n.borrow("k")
	w.sleep(2 * tick)
	return w, n
}

// creditElsewhere takes all that a key has left, while another node holds some of it.
func creditElsewhere(t testing.TB) {
	w, n := borrowed(t, creditQuota())
	if d := w.owner("k").ask("k", w.spec.Burst-w.twin("k").used); !d.OK {
		t.Errorf("the rest was refused: %+v", d)
	}
	n.takes("k", 100)
	w.verify(0)
}

// holderDies after it has spent its credit, and before it has said so.
func holderDies(t testing.TB) {
	w, n := borrowed(t, creditQuota())
	n.ask("k", n.credit("k"))
	n.kill()
	w.sleep(2 * sec)
	w.verifyQuotas()
}

// holderCutOff is asked when the tokens behind its credit have refilled and gone to others.
func holderCutOff(t testing.TB) {
	w, n := borrowed(t, testSpec(100, 100).in(Hybrid, FallbackDeny))
	w.mute(n)
	w.sleep(sec + 3*tick)
	expect(t, "passed at the owner and the holder", []int{w.owner("k").takes("k", 100), n.takes("k", 100)}, 100, 0)
}

// shareRefills at a third of the rate, up to a third of the burst.
func shareRefills(t testing.TB) {
	w, n := outage(t, testSpec(30, 30), 0)
	first, steady := n.takes("k", 30), n.paced("k", 205, 10*ms)
	w.sleep(5 * sec)
	expect(t, "passed at first, in 2 s, and after a rest", []int{first, steady, n.takes("k", 30)}, 10, 20, 10)
}

// oneOfTwo uses the whole limit after three seconds without a lease, and half of it before.
func oneOfTwo(t testing.TB) {
	w := quiet(t, 2, 0, testSpec(20, 20))
	dead := w.named(w.nodes[0].e.Info().Coordinator)
	dead.kill()
	dead.hostDown = true
	w.sleep(sec)
	n := w.alive()[0]
	half := n.paced("k", 205, 10*ms)
	w.sleep(sec)
	expect(t, "passed in 2 s, early and late", []int{half, n.paced("k", 203, 10*ms)}, 30, 60)
}

// greedyKeyPays has used the whole limit at the owner, and a share beside it.
func greedyKeyPays(t testing.TB) {
	w, n := outage(t, testSpec(30, 30).in(Strict, FallbackShare), 0)
	w.after(5*sec, w.mend)
	passed := 0
	for end := w.now + 10*sec; w.now < end; w.sleep(20 * ms) {
		passed += w.owner("k").takes("k", 100) + n.takes("k", 100)
	}
	if debt := w.owner("k").e.Stats().Debt; debt < 55 || passed < 325 || passed > 330 {
		t.Errorf("%d passed in 10 s, %d of them as a debt; the limit allows 330", passed, debt)
	}
}

// modestKeyPaysNothing, because what it used in a long outage has refilled.
func modestKeyPaysNothing(t testing.TB) {
	for _, rule := range []string{"30/s", "30/s,algorithm=fixed_window", "30/s+3000/h"} {
		w, n := outage(t, ruledBy(rule), 0)
		w.after(10*sec, w.mend)
		expect(t, rule+": passed at 8/s", []int{n.paced("k", 100, sec/8)}, 100)
	}
}

// undecidedCostsNothing although the owner has counted the take: its answer comes seconds late.
func undecidedCostsNothing(t testing.TB) {
	w := quiet(t, 3, 0, slow(100).in(Hybrid, FallbackWait))
	o, _, n := w.roles("k")
	w.cut[[2]int{o.id, n.id}] = true
	if d := n.ask("k", 40); d.Err != ErrUndecided {
		t.Fatalf("got %+v, want ErrUndecided", d)
	}
	w.isolate(n)
	w.sleep(2 * sec)
	w.mend()
	w.sleep(3 * sec)
	w.verifyQuotas()
}
