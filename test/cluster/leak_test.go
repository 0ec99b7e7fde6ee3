package clustertest

import (
	"runtime/debug"
	"testing"

	"go.uber.org/goleak"

	"github.com/jatah-io/jatah/internal/testkit/assertions"
)

// TestMain fails if a goroutine is left after all tests.
func TestMain(m *testing.M) {
	assertions.Enable()
	debug.SetGCPercent(400) // simulated clusters make much garbage on a small heap
	// The Shutdown of memberlist does not wait for a probe on real sockets. That probe ends by its own timer.
	// The other goroutines of a memberlist that was not shut down are still found.
	goleak.VerifyTestMain(m, goleak.IgnoreTopFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}
