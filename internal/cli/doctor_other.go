//go:build !linux

package cli

// Only Linux provides these facts.

func receiveBufferMax() (int64, bool)  { return 0, false }
func freeSpace(string) (uint64, bool)  { return 0, false }
func whoListens(string, string) string { return "" }
