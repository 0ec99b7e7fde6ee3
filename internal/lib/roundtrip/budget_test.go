package roundtrip

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/clock"
)

func TestBudget(t *testing.T) {
	const ms = time.Millisecond
	var b Budget
	for _, step := range []struct {
		what          string
		now           clock.Instant
		responses     int64
		late          time.Duration // before the retransmissions: so many responses, each so late
		resent        bool          // their requests had been retransmitted
		packets, want int           // of each message, and the messages that may be sent
	}{
		{"at first", 0, 0, 0, false, 1, 16},
		{"a second later", clock.Instant(1000 * ms), 0, 0, false, 1, 4},
		{"after slow responses", clock.Instant(1000 * ms), 100, 51 * ms, false, 1, 0},
		{"after prompt responses", clock.Instant(1000 * ms), 2, 50 * ms, false, 1, 6},
		{"after retransmissions", clock.Instant(1000 * ms), 2, 0, true, 1, 2},
		{"after many of them", clock.Instant(1000 * ms), 100, 0, false, 1, 16},
		{"a message above the burst", clock.Instant(5000 * ms), 0, 0, false, 20, 1},
		{"while its debt is paid", clock.Instant(6000 * ms), 0, 0, false, 1, 0},
	} {
		for range step.responses {
			b.Responded(1, step.late, step.resent)
		}
		got := 0
		for b.Spend(step.packets, step.now) {
			got++
		}
		if got != step.want {
			t.Errorf("%s: %d messages, want %d", step.what, got, step.want)
		}
	}
}

func TestNeedlessRetransmissionsSlowDownOnlyAnEmptyBudget(t *testing.T) {
	var b Budget
	if b.Spend(1, 0); b.Needless(0) || !b.Spend(budgetBurst-1, 0) {
		t.Error("one needless retransmission counts as overload")
	}
	for range budgetBurst { // the responses to all of them arrive together, and cause only one pause
		if !b.Needless(0) {
			t.Error("an empty budget is no sign of overload")
		}
	}
	if end := clock.Instant(needlessPause); b.Spend(1, end-1) || !b.Spend(1, end) {
		t.Errorf("the pause does not end after %v", needlessPause)
	}
}
