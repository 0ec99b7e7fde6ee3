package roundtrip

import (
	"testing"
	"time"
)

func TestBudget(t *testing.T) {
	const ms = int64(time.Millisecond)
	var b Budget
	for _, step := range []struct {
		what            string
		now             int64
		responses, late int64 // before the retransmissions: so many responses, each so late
		packets, want   int   // of each message, and the messages that may be sent
	}{
		{"at first", 0, 0, 0, 1, 16},
		{"a second later", 1000 * ms, 0, 0, 1, 4},
		{"after slow responses", 1000 * ms, 100, 51 * ms, 1, 0},
		{"after prompt responses", 1000 * ms, 2, 50 * ms, 1, 6},
		{"after many of them", 1000 * ms, 100, 0, 1, 16},
		{"a message above the burst", 5000 * ms, 0, 0, 20, 1},
		{"while its debt is paid", 6000 * ms, 0, 0, 1, 0},
	} {
		for range step.responses {
			b.Responded(1, step.late)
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
