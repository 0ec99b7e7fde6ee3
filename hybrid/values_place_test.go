package hybrid

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/scale"
)

func TestTheOneOwnerHasTheWholeShareForValues(t *testing.T) {
	const memory, size = 16 << 20, 4000
	w := newWorld(t, scale.FirstSeed(), 3, slow(1), 1)
	w.onBoot = serveCounters
	w.cfg.MaxMemory = memory
	home, _, _ := w.start(3).around("k")
	stored := 0
	for home.do("fill", stored, size) == "true" {
		stored++
	}
	if share := memory / 4; stored*size < share*2/3 || stored*size > share {
		t.Errorf("the values take %d bytes of a share of %d", stored*size, share)
	}
}

func TestValuesComeBackFromASnapshotOfAnotherCluster(t *testing.T) {
	const counters = 20
	old := newWorld(t, scale.FirstSeed()+1, 1, slow(1), 1) // with the same seed, the clusters would have one history
	old.onBoot = serveCounters
	n, wall := old.start(1).nodes[0], time.Now()
	for i := range counters {
		n.answers(1, "add", i, 100, 1000*sec)
	}
	file := n.e.Snapshot(wall)

	w := newWorld(t, scale.FirstSeed(), 3, slow(1), 1)
	w.onBoot = serveCounters
	n = w.start(3).nodes[2]
	if err := n.e.Restore(wall, file); err != nil {
		t.Fatal(err)
	}
	w.sleep(sec)
	for i := range counters {
		n.answers(1, "get", i)
	}
}
