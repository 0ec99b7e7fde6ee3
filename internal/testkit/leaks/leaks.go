// Package leaks finds the goroutines and the memory that tests have left behind.
package leaks

import (
	"runtime"
	"testing"

	"go.uber.org/goleak"
)

// Main runs the tests of a package, and fails if a goroutine is left afterwards.
func Main(m *testing.M) {
	// The Shutdown of memberlist does not wait for a probe on real sockets. That probe ends by its own timer.
	// The other goroutines of a memberlist that was not shut down are still found.
	goleak.VerifyTestMain(m, goleak.IgnoreTopFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}

// LiveHeap returns the size of all reachable objects of the process, so a test that uses it cannot be parallel.
func LiveHeap() int64 {
	for range 3 { // a sync.Pool and a finalizer each keep an object for one more collection
		runtime.GC()
	}
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
