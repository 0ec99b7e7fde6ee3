//go:build unix

package launch

import (
	"context"
	"errors"
	"syscall"
	"time"

	"github.com/jatah-io/jatah/internal/lib/proc"
)

// Throttle stops a process for so long in each 100 ms, as the kernel does under a CPU limit, until ctx ends.
func Throttle(ctx context.Context, p *proc.Process, stopped time.Duration) error {
	const period = 100 * time.Millisecond
	for next := time.Now(); ctx.Err() == nil; time.Sleep(time.Until(next)) {
		err := p.Signal(syscall.SIGSTOP)
		time.Sleep(time.Until(next.Add(stopped)))
		if err = errors.Join(err, p.Signal(syscall.SIGCONT)); err != nil {
			return err
		}
		next = next.Add(period)
	}
	return nil
}
