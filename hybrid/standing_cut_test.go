package hybrid

import (
	"fmt"
	"testing"
	"time"
)

// Syncs and asks hang in a cut for so long that the owners forget their node, and with it the node's clock.
// In about one of three worlds, such a message then overtakes the node's first heartbeat.
func TestUsesThatHungInACutKeepTheirTime(t *testing.T) {
	for i := range uint64(10) {
		t.Run(fmt.Sprint(i), func(t *testing.T) { hangInACut(t, i) })
	}
}

func hangInACut(t *testing.T, seed uint64) {
	w := newWorld(t, seed, 5, limitOf("fixed_window", 100, 5*time.Second), 20).start(4).lease()
	a := w.nodes[3]
	w.isolate(a)
	w.detect()
	for _, key := range w.keys {
		if w.owner(key) != a {
			a.user(key).passesAtOnce(16)
			a.begin(a.limit, key, 1, func(Decision) {}) // this ask has the uses too
		}
	}
	w.run(7 * sec)
	w.sever(a, w.nodes[4])
	w.revive(w.nodes[4]) // one more table, which no longer names the node
	w.run(10*sec + tick)
	w.mend()
	w.sleep(3 * tick)
	w.heal()
	w.sleep(3 * sec)
	for _, key := range w.keys {
		w.owner(key).user(key).passes(95)
	}
	a.user("").check(a.e.allowances.Settled(), "the uses are not confirmed")
}
