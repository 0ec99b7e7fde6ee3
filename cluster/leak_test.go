package cluster

import (
	"runtime/debug"
	"testing"

	"go.uber.org/goleak"
)

// TestMain fails if the tests leave a goroutine behind.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // simulated clusters make much garbage on a small heap
	goleak.VerifyTestMain(m)
}
