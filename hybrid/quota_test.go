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
