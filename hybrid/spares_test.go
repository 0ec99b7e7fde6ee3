package hybrid

import (
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// The mark of a deletion expires, so a former owner must not keep the value for longer.
func TestAFormerOwnerBringsNoDeletedValueBack(t *testing.T) {
	const keys = 50
	for name, event := range map[string]func(w *world, owner *simNode){
		"a rolling restart": func(w *world, _ *simNode) { w.restartEach() },
		"a crash":           changes["crash"],
	} {
		w := valueWorld(t)
		former, n, _ := w.around("0")
		for key := range keys {
			n.answers(true, "fill", key, 1)
		}
		w.sleep(sec)
		w.pause(8*sec, former)
		w.sleep(12 * sec)
		for key := range keys {
			n.answers(true, "del", key)
		}
		w.sleep(40 * sec)
		owner, _, _ := w.around("0")
		expect.Equal(t, "the values have moved", owner != former, true)
		event(w, owner)
		w.sleep(30 * sec)
		back := 0
		for key := range keys {
			if former.do("get", key) != "" {
				back++
			}
		}
		expect.Equal(t, "deleted values after "+name, back, 0)
	}
}
