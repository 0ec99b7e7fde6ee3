package hybrid

import (
	"testing"
	"time"
)

// After a sleep the engine reads the time of day anew. If noise counted as sleep, windows would follow each step of
// that clock, and a step back would close them for as long.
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
