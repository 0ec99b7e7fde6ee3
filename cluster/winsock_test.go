package cluster

import (
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
)

// winsock refuses every connection after a delay, with the error number of Windows.
type winsock struct {
	memberlist.Transport
	delay time.Duration
}

func (w winsock) DialTimeout(_ string, timeout time.Duration) (net.Conn, error) {
	time.Sleep(min(w.delay, timeout))
	if timeout < w.delay {
		return nil, os.ErrDeadlineExceeded
	}
	return nil, &net.OpError{Op: "dial", Err: os.NewSyscallError("connectex", syscall.Errno(10061))}
}

// Except on loopback, Windows reports a refusal after a little over two seconds: see connect in Go's net/fd_windows.go.
func TestSeedsThatRefuseOnWindowsCountForTheQuorum(t *testing.T) {
	for name, delay := range map[string]time.Duration{"loopback": 0, "network": 2030 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(_ *testing.T, w *world) {
				cfg := w.joining("n1", at(1), at(2), at(3))
				cfg.Transport = winsock{w.transport(1), delay}
				n1 := w.start(1, cfg)
				w.within(delay+time.Second, "a quorum of seeds", func() bool { return n1.View().SeedQuorum })
			})
		})
	}
}
