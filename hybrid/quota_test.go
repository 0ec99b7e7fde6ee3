package hybrid

import "testing"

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
