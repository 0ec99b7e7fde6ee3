package cluster

import (
	"testing"
	"time"
)

// An attacker replays the packets of a dead process after memberlist has forgotten it. The process may count as a
// member only until the nodes detect that it is unresponsive.
func TestReplaysOfAProcessThatIsGone(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, w *world) {
		h := newHostileWorld(w)
		h.sendTraffic(1)
		var record []sentDatagram
		for _, tap := range h.taps {
			record = append(record, tap.recorded(false, 1000)...)
		}
		gone := h.nodes[2]
		_ = gone.Close() // as if it had crashed
		h.nodes = h.nodes[:2]
		w.within(time.Minute, "it is found dead", func() bool { return alive("n1 n2", h.nodes...) })
		for _, n := range h.nodes {
			if err := n.Forget("n3"); err != nil && len(n.View().Lost) > 0 {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		time.Sleep(10 * time.Minute)
		revived := 0
		for range 3 {
			for _, d := range record {
				h.inject(d.b, d.to)
			}
			for range 100 {
				time.Sleep(100 * time.Millisecond)
				if !alive("n1 n2", h.nodes...) {
					revived++
				}
			}
		}
		t.Logf("the dead process was a member for about %v of 30 s", time.Duration(revived)*100*time.Millisecond)
		w.within(time.Minute, "only those that live are members", func() bool { return alive("n1 n2", h.nodes...) })
		time.Sleep(5 * time.Second)
		if !alive("n1 n2", h.nodes...) {
			t.Errorf("%s, %s", names(h.nodes[0].View()), names(h.nodes[1].View()))
		}
		h.sendTraffic(2)
	})
}
