// Package limittest has the helpers that the tests of package jatah share with those of test/cluster.
//
// A function that takes a T fails the test on an error, so call it from the test's goroutine.
package limittest

import (
	"runtime/debug"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/leaks"
)

// Main runs the tests of a package, and fails if a goroutine is left afterwards.
func Main(m *testing.M) {
	debug.SetGCPercent(400) // simulated clusters make much garbage on a small heap
	leaks.Main(m)
}
