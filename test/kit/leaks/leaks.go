// Package leaks finds the goroutines that the tests of a package have left behind.
package leaks

import (
	"testing"

	"go.uber.org/goleak"
)

// Main runs the tests of a package, and fails if a goroutine is left afterwards.
func Main(m *testing.M) {
	// The Shutdown of memberlist does not wait for a probe on real sockets. That probe ends by its own timer.
	// The other goroutines of a memberlist that was not shut down are still found.
	goleak.VerifyTestMain(m, goleak.IgnoreTopFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}
