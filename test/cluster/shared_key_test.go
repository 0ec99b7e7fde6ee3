package clustertest

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah"
)

// withSharedKeys runs f on a node with room for two keys. l has a burst of 10, and hardly refills.
// crowdOut takes the room that is left, for one second.
func withSharedKeys(t *testing.T, f func(l *jatah.Limiter, crowdOut func())) {
	inAloneWith(t, jatah.Config{MaxKeys: 2, Overflow: "shared"}, func(node *jatah.Node) {
		l := mustLimit(t, node, jatah.Limit{Rate: jatah.PerDay(10),
			Plans: map[string]jatah.Plan{"fast": {Rate: jatah.PerSecond(1000)}}})
		flood := mustLimit(t, node, jatah.Limit{Name: "flood", Rate: jatah.PerSecond(1), Burst: 1})
		f(l, func() {
			flood.Take(t.Context(), "x", 1)
			flood.Take(t.Context(), "y", 1)
		})
	})
}

func wantRemaining(t *testing.T, l *jatah.Limiter, key string, want int64) {
	t.Helper()
	if st, err := l.Peek(t.Context(), key); err != nil || st.Remaining != want {
		t.Errorf("%d tokens are left, error %v; want %d", st.Remaining, err, want)
	}
}

func TestALookUnderAnotherPlanStaysWithItsKey(t *testing.T) {
	withSharedKeys(t, func(l *jatah.Limiter, crowdOut func()) {
		l.Take(t.Context(), "u", 4)
		time.Sleep(time.Second)
		crowdOut()
		wantRemaining(t, plan(t, l, "fast"), "u", 6)
	})
}

func TestCancelReturnsTokensToTheSharedKeyThatPaid(t *testing.T) {
	withSharedKeys(t, func(l *jatah.Limiter, crowdOut func()) {
		crowdOut()
		cancel := takeToCancel(t.Context(), l, "u", 7)
		time.Sleep(2 * time.Second)
		l.Take(t.Context(), "u", 10) // the key has room of its own now
		cancel()
		wantRemaining(t, l, "u", 0)

		l.Reset(t.Context(), "u")
		crowdOut()
		wantRemaining(t, l, "u", 10) // of the shared key
	})
}

func TestCancelGivesNothingToASharedKeyThatHasNotPaid(t *testing.T) {
	withSharedKeys(t, func(l *jatah.Limiter, crowdOut func()) {
		cancel := takeToCancel(t.Context(), l, "u", 7)
		time.Sleep(time.Second)
		l.Reset(t.Context(), "u")
		crowdOut()
		l.Take(t.Context(), "u", 10)
		if d := cancel(); !d.OK {
			t.Error(d)
		}
		wantRemaining(t, l, "u", 0)
	})
}
