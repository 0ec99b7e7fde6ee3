package clientip

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

func TestParseTrust(t *testing.T) {
	for _, c := range []struct {
		in   []string
		want string
	}{
		{nil, "[]"},
		{[]string{"10.0.0.0/8", " 192.0.2.1 ", "2001:db8::/32", "2001:db8::1"},
			"[10.0.0.0/8 192.0.2.1/32 2001:db8::/32 2001:db8::1/128]"},
		{[]string{"::ffff:192.0.2.1", "::ffff:10.0.0.0/104"}, "[192.0.2.1/32 10.0.0.0/8]"},
		{[]string{"loopback"}, "[127.0.0.0/8 ::1/128]"},
		{[]string{"private", "loopback"}, "[10.0.0.0/8 172.16.0.0/12 192.168.0.0/16 fc00::/7 127.0.0.0/8 ::1/128]"},
		{[]string{"unix", "240.0.0.0/4"}, "[240.0.0.0/4]"},
		{[]string{" 2 "}, "[]"},
		{[]string{"none"}, "[]"},
	} {
		got, err := ParseTrust(c.in)
		if err != nil || fmt.Sprint(got.TrustedProxies) != c.want {
			t.Errorf("%q: %v, %v; want %s", c.in, got, err, c.want)
		}
		if _, err := New(got); err != nil {
			t.Errorf("New rejects %q: %v", c.in, err)
		}
	}
}

func TestParseTrustSaysWhatToDo(t *testing.T) {
	for _, c := range []struct{ in, says string }{
		{"", "192.0.2.1 ... 10.0.0.0/8"},
		{"proxy.internal", "192.0.2.1 ... 10.0.0.0/8"},
		{"10.0.0.0/33", "192.0.2.1 ... 10.0.0.0/8"},
		{"10.0.0.0/8 192.0.2.1", "192.0.2.1 ... 10.0.0.0/8"},
		{"10.0.0.5:80", "192.0.2.1 ... 10.0.0.0/8"},
		{"localhost", "loopback ... private"},
		{"10.0.0.5/8", "write 10.0.0.0/8 ... 10.0.0.5"},
		{"2001:db8::1/64", "write 2001:db8::/64 ... 2001:db8::1"},
		{"::ffff:10.0.0.5/104", "write 10.0.0.0/8"},
		{"::ffff:0.0.0.0/90", "separately"},
		{"fe80::1%eth0", "zone"},
		{"fe80::%eth0/64", "zone"},
		{"0", "1 to 64, or none"},
		{"65", "1 to 64, or none"},
		{"1,private", "only their number"},
		{"private,none", "only none"},
		{"1,2", "only their number"},
		{"*", "number of proxies, such as 1"},
		{"0.0.0.0/0", "their number, such as 1"},
		{"private,::/0", "their number, such as 1"},
		{"::ffff:0.0.0.0/96", "their number, such as 1"},
		{"0.0.0.0/1,128.0.0.0/1", "their number, such as 1"},
		{"2000::/3", "their number, such as 1"},
	} {
		got, err := ParseTrust(strings.Split(c.in, ","))
		if err == nil || !expect.InOrder(err.Error(), c.says) {
			t.Errorf("%q: %v, %v; want %q", c.in, got, err, c.says)
		}
	}
}

// The set agrees with a linear search, also for nested, repeated and adjacent networks.
func TestProxySetHoldsWhatItsNetworksHold(t *testing.T) {
	seed := scale.FirstSeed()
	t.Logf("seed %d", seed)
	rnd := rand.New(rand.NewPCG(seed, 0))
	// Few different bits, so that networks and addresses meet often.
	addr := func() netip.Addr {
		if rnd.IntN(2) == 0 {
			return netip.AddrFrom4([4]byte{10, byte(rnd.IntN(2)), byte(rnd.IntN(4)), byte(rnd.IntN(4))})
		}
		return netip.AddrFrom16([16]byte{0x20, 1, 0, byte(rnd.IntN(4)), 15: byte(rnd.IntN(4))})
	}
	found := 0
	for range 500 {
		list := make([]netip.Prefix, rnd.IntN(12))
		for i := range list {
			a := addr()
			list[i] = netip.PrefixFrom(a, a.BitLen()-rnd.IntN(min(a.BitLen(), 112)/4)).Masked()
		}
		set, err := NewNetworks(list)
		if err != nil {
			t.Fatal(err)
		}
		for range 50 {
			a, want := addr(), false
			for _, p := range list {
				want = want || p.Contains(a)
			}
			if want {
				found++
			}
			if set.Contains(a) != want {
				t.Fatalf("%v in %v: %v, want %v", a, list, set.Contains(a), want)
			}
		}
	}
	if found < 1000 {
		t.Errorf("only %d addresses were in a set: the test looks at too little", found)
	}
}
