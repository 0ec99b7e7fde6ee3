package servers

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/jatah-io/jatah/internal/proc"
)

// CPU returns the processor time that the processes have used so far, together.
func CPU(procs []*proc.Process) (sum time.Duration, err error) {
	for _, p := range procs {
		used, err := p.CPU()
		if err != nil {
			return 0, err
		}
		sum += used
	}
	return sum, nil
}

// OwnCPU returns the processor time that this process has used so far, on all processors.
func OwnCPU() (time.Duration, error) {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		return 0, fmt.Errorf("servers: processor time: %w", err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()), nil
}
