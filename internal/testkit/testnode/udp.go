package testnode

import (
	"os"
	"testing"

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

// withoutUDP returns a transport that loses all datagrams.
func withoutUDP(t memberlist.Transport) memberlist.Transport {
	w := new(Firewall)
	w.Set(Rules{DropsUDP: func(string, string, []byte) bool { return true }})
	return guarded{Transport: t, firewall: w}
}
