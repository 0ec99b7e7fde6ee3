// Package limittest has the helpers that the tests of package jatah share with those of test/cluster.
//
// A function that takes a T fails the test on an error, so call it from the test's goroutine.
package limittest

import (
	"runtime/debug"
	"testing"

	"go.uber.org/goleak"
)

// Main runs the tests of a package, and fails if a goroutine is left afterwards.
func Main(m *testing.M) {
	debug.SetGCPercent(400) // simulated clusters make much garbage on a small heap
	// The Shutdown of memberlist does not wait for a probe on real sockets. That probe ends by its own timer.
	// The other goroutines of a memberlist that was not shut down are still found.
	goleak.VerifyTestMain(m, goleak.IgnoreTopFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}
