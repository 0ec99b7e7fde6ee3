package client

import (
	"net"
	"syscall"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// The first lookup of a process reports an unknown name if it cannot open the resolver's configuration.
func TestALookupHidesTheLackOfFileDescriptors(t *testing.T) {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Max: limit.Max}); err != nil {
		t.Fatal(err)
	}
	got := outOfDescriptors(&net.DNSError{Err: "no such host"})
	if err := syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		t.Fatal(err)
	}
	expect.Equal(t, "lacks descriptors", got, true)
}
