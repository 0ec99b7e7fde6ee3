package roundtrip

import (
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/clock"
)

const ms = time.Millisecond

func TestPath(t *testing.T) {
	times := func(n int, sample int64) []int64 { return slices.Repeat([]int64{sample}, n) }
	for _, c := range []struct {
		name    string
		every   int64   // ms between two samples
		samples []int64 // ms
		want    int64   // ms
		settled bool
	}{
		{"no sample", 100, nil, 0, false},
		{"slow first samples", 100, []int64{390, 200, 140}, 0, false},
		{"too few samples", 100, times(3, 1), 0, false},
		{"the least of the first samples counts", 100, []int64{390, 200, 1, 2}, 1, true},
		{"a fall counts at once", 100, append(times(4, 140), 1), 1, true},
		{"jitter", 100, append(times(4, 140), 150, 165), 140, true},
		{"a stall", 1000, append(times(4, 1), 900, 90), 1, false},
		{"stalls with good samples between them", 500, append(times(4, 1), 300, 300, 300, 1, 300, 300, 300), 1, false},
		{"a backlog of less than a second", 1, append(times(4, 1), times(900, 200)...), 1, false},
		{"a lasting rise", 100, append(times(4, 1), times(11, 140)...), 140, true},
		{"a rise after jitter", 100, append([]int64{1, 1, 1, 1, 2}, times(21, 140)...), 140, true},
		{"the least sample of a rise counts", 500, append(times(4, 1), 150, 140, 390, 145), 140, true},
		{"the bound", 100, times(4, 5000), int64(Max / ms), true},
	} {
		var p Path
		for i, sample := range c.samples {
			p.Add(time.Duration(sample)*ms, clock.Instant(int64(i)*c.every*int64(ms)))
		}
		if p.Load() != time.Duration(c.want)*ms || p.Settled() != c.settled {
			t.Errorf("%s: %v, settled %t; want %d ms, %t",
				c.name, p.Load(), p.Settled(), c.want, c.settled)
		}
	}
}
