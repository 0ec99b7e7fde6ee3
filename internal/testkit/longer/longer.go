// Package longer keeps slow tests out of the five minutes of "go test ./...". The flag -long runs them.
//
// The step longer of .ci/run finds each test that names this package, and runs it with -long. So call the functions in
// the body of the test itself, and not in a helper.
package longer

import (
	"flag"
	"testing"
)

var long = flag.Bool("long", false, "also run the slow tests, as the step longer of .ci/run does")

// On reports whether -long was given.
func On() bool { return *long }

// Only skips a test without -long. It skips nothing under the race detector, because the step race picks its own tests.
func Only(t *testing.T) {
	t.Helper()
	if !On() && !race {
		t.Skip("slow; run it with -long")
	}
}

// Unless is like [Only], but always runs the test if quick is true. It lets a few rows of a table stand for all.
func Unless(t *testing.T, quick bool) {
	t.Helper()
	if !quick {
		Only(t)
	}
}
