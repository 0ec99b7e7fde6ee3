package cluster

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// An attacker replays the packets of a dead process after memberlist has forgotten it. The process may count as a
// member only until the nodes detect that it is unresponsive.
func TestReplaysOfAProcessThatIsGone(t *testing.T) {
	scale.SkipIfSmall(t)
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
		w.awaitMembers(time.Minute, "n1 n2", h.nodes...)
		for _, n := range h.nodes {
			if err := n.Forget("n3"); err != nil && len(n.View().Lost) > 0 {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		time.Sleep(10 * time.Minute)
		for range 3 {
			for _, d := range record {
				h.inject(d.b, d.to)
			}
			time.Sleep(10 * time.Second)
		}
		w.awaitMembers(time.Minute, "n1 n2", h.nodes...)
		time.Sleep(5 * time.Second)
		w.wantMembers("n1 n2", h.nodes...)
		h.sendTraffic(2)
	})
}
