//go:build linux || darwin

package hybrid

import (
	"testing"
	"time"
)

// The engine adds each sleep to its clock. If noise counted as sleep, that clock would run fast.
func TestOnlySleepCountsAsSuspended(t *testing.T) {
	c := newBootClock()
	for range 1000 {
		if d := c.suspended(); d != 0 {
			t.Fatalf("a running machine slept for %v", d)
		}
	}
	if c.boot -= time.Hour; c.suspended() < 59*time.Minute {
		t.Error("an hour of sleep was not noticed")
	}
}
