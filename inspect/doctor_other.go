//go:build !linux

package inspect

// These numbers are known only on Linux. 0 means unknown.

func openFiles() (open, most uint64)        { return 0, 0 }
func memoryBound() uint64                   { return 0 }
func droppedByKernel(uint16) (drops uint64) { return 0 }
