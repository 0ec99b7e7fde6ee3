package limittest

import (
	"log/slog"
	"slices"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
)

// WantLeft checks how many tokens a key has left.
func WantLeft(t testing.TB, l *jatah.Limiter, key string, want int64) {
	t.Helper()
	if s, err := l.Peek(t.Context(), key); err != nil || s.Remaining != want {
		t.Errorf("%s has %d left for %s, want %d; error %v", s.Limit, s.Remaining, key, want, err)
	}
}

// WantOK checks that a request was allowed.
func WantOK(t testing.TB, what string, d jatah.Decision) {
	t.Helper()
	if !d.OK || d.Err != nil {
		t.Errorf("%s: got %v, want allowed", what, d)
	}
}

// WantAllowed checks that a request was allowed, and what remains.
func WantAllowed(t testing.TB, what string, d jatah.Decision, remaining int64) {
	t.Helper()
	expect.Has(t, what, d, expect.Values{"OK": true, "Err": nil, "Remaining": remaining})
}

// WantDenied checks that a request was denied without an error, and what remains.
func WantDenied(t testing.TB, what string, d jatah.Decision, remaining int64) {
	t.Helper()
	expect.Has(t, what, d, expect.Values{"OK": false, "Err": nil, "Remaining": remaining})
}

// WantWarnings checks how many warnings have the attribute, and that they state the facts.
func WantWarnings(t *testing.T, log *testlog.Log, attr string, count int, stated string) {
	t.Helper()
	got := slices.DeleteFunc(log.Find(slog.LevelWarn, attr), func(r testlog.Record) bool {
		return !expect.InOrder(r.Message, stated)
	})
	if len(got) != count {
		t.Errorf("got %d warnings with %s that state %q, want %d:\n%v", len(got), attr, stated, count, log)
	}
}
