package testnode

import (
	"net"
	"os"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
)

// HasUDP reports whether the datagrams of a [Cluster] arrive. With JATAH_TEST_UDP=off they do not, so that the same
// tests check the tunnels.
func HasUDP() bool { return os.Getenv("JATAH_TEST_UDP") != "off" }

// NeedUDP skips a test that cannot hold with JATAH_TEST_UDP=off, for the given reason. Call it outside a synctest
// bubble, because a skip ends only the bubble.
func NeedUDP(tb testing.TB, why string) {
	tb.Helper()
	if !HasUDP() {
		tb.Skip("needs UDP: " + why)
	}
}

// withoutUDP is a transport that loses all datagrams.
type withoutUDP struct{ memberlist.Transport }

func (withoutUDP) WriteTo([]byte, string) (time.Time, error) { return time.Now(), nil }

func (withoutUDP) WriteToAddress([]byte, memberlist.Address) (time.Time, error) {
	return time.Now(), nil
}

func (t withoutUDP) DialAddressTimeout(to memberlist.Address, timeout time.Duration) (net.Conn, error) {
	if aware, ok := t.Transport.(memberlist.NodeAwareTransport); ok {
		return aware.DialAddressTimeout(to, timeout)
	}
	return t.DialTimeout(to.Addr, timeout)
}
