//go:build !linux

package process

import "testing"

func TestFaultsBetweenProcesses(t *testing.T) {
	t.Skip("needs network namespaces, which only Linux has")
}
