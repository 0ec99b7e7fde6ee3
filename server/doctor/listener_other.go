//go:build !linux

package doctor

// whoListens returns "", because only Linux tells which process has a port.
func whoListens(string, string) string { return "" }
