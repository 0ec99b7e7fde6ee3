package launch

import (
	"time"

	"golang.org/x/sys/unix"
)

// cpuTime reads the CPU clock of a process, which counts nanoseconds. /proc/PID/stat counts in steps of 10 ms, which is
// what an idle server uses in several seconds.
func cpuTime(pid int) (time.Duration, error) {
	const schedulerClock = 2
	clock := ^int32(pid)<<3 | schedulerClock // as clock_getcpuclockid(3) computes it
	var used unix.Timespec
	err := unix.ClockGettime(clock, &used)
	return time.Duration(used.Nano()), err
}
