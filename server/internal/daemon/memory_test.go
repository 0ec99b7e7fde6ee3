package daemon

import (
	"runtime"
	"testing"
	"time"
)

func TestAHeapOfRecordsIsCollectedSoonerAndASmallHeapLater(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		live, scanned uint64
		want          int
	}{
		{0, 0, 400}, {5 * mib, 2 * mib, 200}, {8 * mib, 7 * mib, 100}, {20 * mib, 2 * mib, 50}, {900 * mib, mib, 20},
		{90 * mib, 85 * mib, 100},
	} {
		if got := gcPercent(c.live, c.scanned); got != c.want {
			t.Errorf("gcPercent(%d, %d) = %d, want %d", c.live, c.scanned, got, c.want)
		}
	}
}

func TestACollectionIsNoticed(t *testing.T) {
	collected := nextCollection()
	runtime.GC()
	select {
	case <-collected:
	case <-time.After(time.Minute):
		t.Error("the channel is still open after a collection")
	}
}

func TestTheSoftLimitStaysAboveWhatIsInUse(t *testing.T) {
	for _, c := range []struct{ keys, inUse, want int64 }{ // MiB
		{256, 0, 430}, {256, 340, 430}, {448, 2000, 2064},
		{80, 165, 210}, // a full node of the chart under a flood
		{80, 240, 300}, // the same with many instances
	} {
		if got := softLimit(c.keys<<20, c.inUse<<20) >> 20; got != c.want {
			t.Errorf("softLimit(%d, %d) = %d, want %d", c.keys, c.inUse, got, c.want)
		}
	}
}
