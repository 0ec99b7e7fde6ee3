package costs_test

import (
	"math"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/costs"
)

func TestMinSplitBurst(t *testing.T) {
	table := costs.New(map[string]int64{"/health": 0, "/export": 20, "/backup": 500, "/all": 1 << 50})
	for _, c := range []struct {
		burst int64
		nodes int
		want  int64
	}{
		{2, 3, 3},
		{19, 3, 19}, // no cost but 0 fits
		{100, 0, 100},
		{100, 5, 100},
		{100, 6, 120},
		{100, 25, 12_500}, // 500 would do for /export, but then /backup fits too
		{1 << 50, 1 << 14, math.MaxInt64},
	} {
		if got := table.MinSplitBurst(c.burst, c.nodes); got != c.want {
			t.Errorf("a burst of %d on %d nodes: got %d, want %d", c.burst, c.nodes, got, c.want)
		}
	}
}
