package cluster

import (
	"runtime/debug"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/leaks"
)

// TestMain fails if the tests leave a goroutine behind.
func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // simulated clusters make much garbage on a small heap
	leaks.Main(m)
}
