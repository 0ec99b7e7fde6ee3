// Package liveheap measures the memory of a whole test process, so a test that uses it cannot be parallel.
package liveheap

import "runtime"

// Bytes returns the size of all reachable objects.
func Bytes() int64 {
	for range 3 { // a sync.Pool and a finalizer each keep an object for one more collection
		runtime.GC()
	}
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
