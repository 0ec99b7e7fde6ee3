package cluster

import (
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
)

// winsock refuses every connection with the error number of Windows.
type winsock struct{ memberlist.Transport }

func (winsock) DialTimeout(string, time.Duration) (net.Conn, error) {
	return nil, &net.OpError{Op: "dial", Err: os.NewSyscallError("connectex", syscall.Errno(10061))}
}

func TestSeedsThatRefuseOnWindowsCountForTheQuorum(t *testing.T) {
	inBubble(t, func(_ *testing.T, w *world) {
		cfg := w.joining("n1", at(1), at(2), at(3))
		cfg.Transport = winsock{w.transport(1)}
		n1 := w.start(1, cfg)
		w.within(time.Second, "a quorum of seeds", func() bool { return n1.View().SeedQuorum })
	})
}
