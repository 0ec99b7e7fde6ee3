package launch

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/jatah-io/jatah/internal/lib/proc"
)

// TCPReady is a proc.Spec.Ready for a server that accepts connections at the address.
func TCPReady(address string) func(context.Context) error {
	return func(ctx context.Context) error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			return err
		}
		return conn.Close()
	}
}

// GetJSON decodes the body of a URL into v.
func GetJSON(ctx context.Context, url string, v any) error {
	body, err := proc.Get(ctx, url)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, v)
}

// CPU returns the processor time that all threads of the processes have used so far, together. It needs Linux.
func CPU(procs []*proc.Process) (sum time.Duration, err error) {
	for _, p := range procs {
		used, err := cpuTime(p.PID())
		if err != nil {
			return 0, fmt.Errorf("launch: processor time of process %d: %w", p.PID(), err)
		}
		sum += used
	}
	return sum, nil
}

// Resident returns the resident memory of a process in bytes. It needs Linux.
func Resident(p *proc.Process) (int64, error) {
	var size, resident int64
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", p.PID()))
	if err == nil {
		_, err = fmt.Sscan(string(text), &size, &resident)
	}
	if err != nil {
		return 0, fmt.Errorf("launch: memory of process %d: %w", p.PID(), err)
	}
	return resident * int64(os.Getpagesize()), nil
}
