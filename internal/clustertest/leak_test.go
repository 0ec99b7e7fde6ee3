package clustertest

import (
	"runtime/debug"
	"testing"

	"go.uber.org/goleak"
)

// TestMain fails if a goroutine is left after all tests.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // simulated clusters make much garbage on a small heap
	goleak.VerifyTestMain(m)
}
