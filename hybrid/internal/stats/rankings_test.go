package stats

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/lib/topk"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestATickVisitsOnlyTheLimitsInUse(t *testing.T) {
	var r Rankings
	now := clock.Instant(time.Hour)
	busy, quiet := r.NewLimit("busy", now), r.NewLimit("quiet", now)
	tick := func(after time.Duration, maxBytes int64) (visited []string) {
		now = now.Add(after)
		r.Tick(slices.Values([]*Limit{busy, quiet}), func(l *Limit) { visited = append(visited, l.Name) }, maxBytes, now)
		return visited
	}
	const ample, short = 1 << 30, time.Millisecond
	expect.Equal(t, "first tick", tick(0, ample), []string{"busy", "quiet"})
	expect.Equal(t, "tick without use", len(tick(short, ample)), 0)

	for range 20 * topk.Budget {
		busy.Add(0, "ada", 1, 1, 0)
	}
	expect.Equal(t, "sampling under load", busy.TopUsed.Sampling(), true)
	for r.Due() {
		expect.Equal(t, "tick after load", tick(short, ample), []string{"busy"})
	}
	expect.Equal(t, "sampling after the load", busy.TopUsed.Sampling(), false)
	expect.Equal(t, "tick in the next step", tick(topk.Step, ample), []string{"busy", "quiet"})

	bound := r.bytes + 1000
	for i := range topk.Keys {
		quiet.Add(0, fmt.Sprint("user-", i), 1, 1, 0)
	}
	tick(short, bound)
	expect.InRange(t, "bytes after a flood", busy.TopUsed.Bytes()+quiet.TopUsed.Bytes(), 0, bound)
}
