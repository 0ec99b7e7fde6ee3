package daemon

import (
	"testing"
)

func TestOnlyAHeapOfRecordsIsCollectedSooner(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct {
		live, scanned uint64
		want          int
	}{{0, 0, 100}, {5 * mib, 2 * mib, 100}, {20 * mib, 2 * mib, 50}, {900 * mib, mib, 20}, {90 * mib, 85 * mib, 100}} {
		if got := gcPercent(c.live, c.scanned); got != c.want {
			t.Errorf("gcPercent(%d, %d) = %d, want %d", c.live, c.scanned, got, c.want)
		}
	}
}
