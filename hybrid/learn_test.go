package hybrid

import (
	"reflect"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// TestOwnersLearnALimit: one node alone defines a limit. All of its keys are decided exactly, through a change of the
// definition and a crash. The others see the limit only when they define it, and then what was used stays used.
func TestOwnersLearnALimit(t *testing.T) {
	w, _ := tapped(t, 3, 0, slow(1), 12)
	n, s := w.nodes[0], slow(90)
	s.Name = "new"
	n.limit, _ = n.e.Define(s)
	take := func(cost, left int64) {
		t.Helper()
		for _, k := range w.keys {
			if d := n.ask(k, cost); !d.OK || left >= 0 && d.Remaining != left {
				t.Fatalf("%s: %+v, want %d left", k, d, left)
			}
		}
		w.sleep(2 * sec)
	}
	take(10, 80)
	w.nodes[1].kill()
	w.revive(w.nodes[1])
	w.sleep(3 * sec)
	take(10, 70)
	s.Burst = 50
	n.define(s)
	w.sleep(2 * sec)
	take(10, 40)
	for _, o := range w.nodes[1:] {
		if _, ok := o.e.Lookup("new"); ok || len(o.e.Specs()) != 1 || len(o.e.Stats().Limits) != 1 {
			t.Errorf("%s shows a limit that it has only learned", o.name)
		}
	}
	w.define(s)
	take(40, 0)
}

func TestLearnedLimitIsForgotten(t *testing.T) {
	w, _ := tapped(t, 2, 0, slow(1), 12)
	n, other, s := w.nodes[0], w.nodes[1].e, testSpec(10, 10)
	s.Name = "new"
	n.limit, _ = n.e.Define(s)
	for _, k := range w.keys {
		n.ask(k, 1)
	}
	learned := len(other.all)
	if w.sleep(150 * sec); learned != 2 || len(other.all) != 1 {
		t.Errorf("the other node had %d limits and has %d, want 2 and 1", learned, len(other.all))
	}
}

func TestDefinitionsOnTheWire(t *testing.T) {
	specs := append(dayLimits(), Spec{Name: "permits", Rate: bucket.Per(1, time.Second), Burst: 3, TTL: time.Minute,
		Fallback: FallbackWait, Rule: &bucket.Spec{Algorithm: "concurrency", Max: 3}})
	specs[1].Overrides = []Override{{Key: "\xff", Prefix: true, Plan: "pro"}}
	msg := encodeDefinitions([]string{"asked"}, specs)
	receive := func(msg []byte) *Engine {
		e := New(Config{Network: nowhere{}})
		e.spawn = func(f func()) { f() }
		e.ReceiveTransfer(1, "other", msg)
		return e
	}
	e := receive(msg)
	for i, want := range specs {
		got := e.all[i].spec
		alg, _ := want.compile()
		if got.Rule = want.Rule; len(got.Plans) == 0 {
			got.Plans = nil
		}
		if !reflect.DeepEqual(got, want) || !sameRule(alg, e.all[i].alg) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	for i := 0; i < len(msg) && !raceDetector; i++ { // damage must not cause a panic
		receive(msg[:i])
		msg[i] ^= 0x55
		receive(msg)
		msg[i] ^= 0x55
	}
}

// TestDeploymentAddsAPlan: owners that lack the plan learn it, and a rolling restart keeps what was used of it.
func TestDeploymentAddsAPlan(t *testing.T) {
	for _, fallback := range []Fallback{FallbackShare, FallbackWait} {
		s := slow(10)
		s.Fallback = fallback
		w, _ := tapped(t, 3, 0, s, 12)
		w.word = 10 * ms
		w.spec.Plans = map[string]Amounts{"pro": {Rate: s.Rate, Burst: 300}}
		n := w.nodes[0]
		n.define(w.spec)
		for _, k := range w.keys {
			if d := n.askAs("pro", k, 100); !d.OK {
				t.Fatalf("fallback %v, before the restart: %+v", fallback, d)
			}
		}
		w.roll(0, 3)
		w.sleep(20 * sec)
		for _, k := range w.keys {
			if !n.askAs("pro", k, 199).OK || n.askAs("pro", k, 2).OK || !n.askAs("pro", "new"+k, 299).OK {
				t.Fatalf("fallback %v: %s has not 200 left, or a new key not 300", fallback, k)
			}
		}
	}
}

// TestLimitRemovedAtOneNode: the node forgets its keys once. It goes on limiting them for the others.
func TestLimitRemovedAtOneNode(t *testing.T) {
	for _, fallback := range []Fallback{FallbackShare, FallbackWait} {
		s := slow(90)
		s.Fallback = fallback
		w := quiet(t, 3, 0, s)
		n, passed := w.others("k")[0], 0
		w.owner("k").e.Remove(s.Name)
		for range 5 {
			passed += n.takes("k", 100)
			w.sleep(40 * sec)
		}
		if passed != 90 {
			t.Errorf("fallback %v: %d passed, want 90", fallback, passed)
		}
	}
}
