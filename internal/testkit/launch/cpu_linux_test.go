package launch

import (
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestCPUTimeAgreesWithGetrusage(t *testing.T) {
	own := func() time.Duration {
		var u syscall.Rusage
		expect.Is(t, "getrusage", syscall.Getrusage(syscall.RUSAGE_SELF, &u), nil)
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	const rounding = 2 * time.Microsecond // getrusage truncates both of its times
	before := own()
	got, err := cpuTime(os.Getpid())
	if after := own() + rounding; err != nil || got < before || got > after {
		t.Errorf("got %v, %v; want %v to %v", got, err, before, after)
	}
}
