package hybrid

import (
	"fmt"
	"testing"
)

// TestUndecidedCostsNoQuota: the owner grants, but its answers are lost until it has written the credit off.
func TestUndecidedCostsNoQuota(t *testing.T) {
	s := slow(100)
	s.Fallback = FallbackWait
	w := quiet(t, 3, 0, s)
	n := w.others("k")[0]
	w.cut[[2]int{w.owner("k").id, n.id}] = true
	if d := n.ask("k", 40); d.Err != ErrUndecided {
		t.Fatalf("got %+v, want ErrUndecided", d)
	}
	w.isolate(n)
	w.sleep(2 * sec)
	clear(w.cut)
	w.sleep(3 * sec)
	if pool, _ := w.balance("k"); !near(pool, 100) {
		t.Errorf("the key has %v, want 100", pool)
	}
}

func TestLostKeysLeaveNoWorkBehind(t *testing.T) {
	s := slow(100)
	s.Fallback = FallbackWait
	w := quiet(t, 5, 0, s)
	w.nodes[3].kill()
	w.nodes[4].kill()
	w.sleep(3 * sec)
	n, undecided := w.nodes[0], 0
	for i := range 100 {
		if n.ask(fmt.Sprint("k", i), 1).Err == ErrUndecided {
			undecided++
		}
	}
	if w.sleep(sec); undecided == 0 || len(n.e.active) > 0 {
		t.Errorf("%d keys were undecided and %d are still reported, want some and none", undecided, len(n.e.active))
	}
}

// TestAPaidDebtIsSettled: outdate gives back what is unsettled, and a backup that lags does not know the charge.
func TestAPaidDebtIsSettled(t *testing.T) {
	w := quiet(t, 3, 0, slow(100))
	n, o := w.others("k")[0], w.owner("k")
	w.isolate(n)
	if d := n.ask("k", 10); !d.OK || d.Source != SourceShare {
		t.Fatalf("got %+v, want it allowed by share", d)
	}
	clear(w.cut)
	w.sleep(sec)
	x := o.e.stored(o.e.parts[o.e.partOf(o.e.hash(o.limit, "k"))], o.limit, "k", o.clock())
	if open := x.find(n.name).unsettled(o.clock()); open != 0 || !near(x.level(o.clock()), 90) {
		t.Errorf("%d tokens are unsettled and %v left, want 0 and 90", open, x.level(o.clock()))
	}
}
