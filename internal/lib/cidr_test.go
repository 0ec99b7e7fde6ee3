package lib_test

import (
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/cidr"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// plainParse is Parse by way of netip.
func plainParse(key string) netip.Prefix {
	p, _ := netip.ParsePrefix(key)
	if addr, err := netip.ParseAddr(key); err == nil && addr.Zone() == "" {
		p = netip.PrefixFrom(addr, addr.BitLen())
	}
	if p.Addr().Is4In6() && p.Bits() >= 96 {
		return netip.PrefixFrom(p.Addr().Unmap(), p.Bits()-96)
	}
	return p
}

func TestParseAgreesWithNetip(t *testing.T) {
	valid := []string{"203.0.113.9", "0.0.0.0/0", "255.25.2.0/32", "::", "::1/128", "2001:DB8:0:1::/64", "1::2:3",
		"1:2:3:4:5:6:7:8", "1:2:3:4:5:6:7::", "::ffff:1.2.3.4/120", "1:2:3:4:5:6:1.2.3.4", "::ffff:0:0/95",
		"2001:db8:b012:3456::/64", "1::/64"}
	pieces := append(strings.Fields(": :: . / 0 1 6 00 f G % + - 1: 256 1.2.3.4"), "", "", "")
	rng := rand.New(rand.NewPCG(1, 2))
	for range scale.Quick(30_000, 300_000) {
		key := valid[rng.IntN(len(valid))]
		for range rng.IntN(4) {
			at := rng.IntN(len(key) + 1)
			key = key[:at] + pieces[rng.IntN(len(pieces))] + key[min(len(key), at+rng.IntN(3)):]
		}
		got, want := cidr.Parse(key), plainParse(key)
		if bothInvalid := !got.IsValid() && !want.IsValid(); !bothInvalid && got != want {
			t.Fatalf("Parse(%q) = %v, want %v", key, got, want)
		}
	}
}

func TestCanonical(t *testing.T) {
	for key, want := range map[string]string{
		"203.0.113.9/24": "203.0.113.0/24", "::ffff:203.0.113.0/120": "203.0.113.0/24",
		"2001:DB8:0::/32": "2001:db8::/32",
		"2001:DB8::1":     "2001:DB8::1", "203.0.113.0/33": "203.0.113.0/33", "a/1": "a/1",
	} {
		if got := cidr.Canonical(key); got != want {
			t.Errorf("Canonical(%q) = %q, want %q", key, got, want)
		}
	}
}
