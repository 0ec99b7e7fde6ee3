package servers

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// OwnCPU returns the processor time that this process has used so far, on all processors.
func OwnCPU() (time.Duration, error) {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		return 0, fmt.Errorf("servers: processor time: %w", err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()), nil
}
