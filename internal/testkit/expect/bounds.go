package expect

import (
	"cmp"
	"errors"
	"testing"
)

// InRange fails the test unless least <= got <= most.
func InRange[T cmp.Ordered](tb testing.TB, what string, got, least, most T) {
	tb.Helper()
	if cmp.Less(got, least) || got > most { // unlike <, Less is true for a NaN
		tb.Errorf("%s = %v, want %v to %v", what, got, least, most)
	}
}

// ErrorSays fails the test unless err wraps target, which is not nil, and its text matches list.
// See [InOrder].
func ErrorSays(tb testing.TB, what string, err, target error, list string) {
	tb.Helper()
	if !errors.Is(err, target) || !InOrder(err.Error(), list) {
		tb.Errorf("%s: got the error %v, want %q with %q", what, err, target, list)
	}
}
