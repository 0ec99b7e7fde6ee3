package hybrid

import (
	"time"

	"golang.org/x/sys/unix"
)

// Time adjustments affect neither clock, so they drift apart only during sleep.
const awakeClock, totalClock = unix.CLOCK_UPTIME_RAW, unix.CLOCK_MONOTONIC_RAW

func clock(id int32) time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(id, &t); err != nil {
		return 0
	}
	return time.Duration(t.Nano())
}
