package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestParseSeed(t *testing.T) {
	for in, want := range map[string]string{
		"127.0.0.1:7946":             "127.0.0.1:7946",
		"127.0.0.1":                  "127.0.0.1:7946",
		" 127.0.0.1:1 ":              "127.0.0.1:1",
		"[::1]:7946":                 "[::1]:7946",
		"[::1]":                      "[::1]:7946",
		"[::ffff:10.0.0.1]:5":        "10.0.0.1:5",
		"nodes.example:80":           "nodes.example 80",
		"nodes":                      "nodes 7946",
		"dns+srv://_jatah._tcp.zone": "srv _jatah._tcp.zone",
	} {
		s, err := parseSeed("join", in)
		got := s.addr.String()
		switch {
		case err != nil:
			got = err.Error()
		case s.srv != "":
			got = "srv " + s.srv
		case s.host != "":
			got = fmt.Sprint(s.host, " ", s.port)
		}
		if got != want {
			t.Errorf("%q: got %s, want %s", in, got, want)
		}
	}
	for in, want := range map[string]string{
		"::1:7946":              "in brackets",
		"fe80::1":               "in brackets",
		"":                      "want a host",
		":7946":                 "want a host",
		"a:0":                   "other than 0",
		"a:99999":               "0 to 65535",
		"a:":                    "0 to 65535",
		"a b:1":                 "not a host name",
		"[::1":                  "want [address]:port",
		"[::1]7946":             "want [address]:port",
		"[name]:1":              "want [address]:port",
		"http://a:1":            "unknown scheme",
		"dns+srv://":            "want dns+srv://",
		"dns+srv://a.example:1": "want dns+srv://",
	} {
		if _, err := parseSeed("join", in); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error %v, want one with %q", in, err, want)
		}
	}
}

func FuzzParseSeed(f *testing.F) {
	for _, s := range []string{"a:1", "[::1]:2", "::1:7946", "dns+srv://_a._b.c", "[", "[]:", ":", "]:1"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, in string) {
		s, err := parseSeed("join", in)
		if err != nil {
			expect.Equal(t, "error", err, ErrConfig)
			return
		}
		kinds := 0
		for _, set := range []bool{s.addr.IsValid(), s.host != "", s.srv != ""} {
			if set {
				kinds++
			}
		}
		if lacksPort := s.host != "" && s.port == 0; kinds != 1 || lacksPort {
			t.Errorf("parseSeed(%q) = %+v, want either an address, a host and port, or an SRV name", in, s)
		}
	})
}

func TestWhatIsAdvertised(t *testing.T) {
	dns := &fakeDNS{hosts: map[string][]string{"localhost": {"::1", "127.0.0.1"}, "me.example": {"10.1.1.1"}}}
	many := interfaces("127.0.0.1/8", "203.0.113.5/24", "fd00::5/64", "fe80::1/64", "10.0.0.5/8")
	public := interfaces("127.0.0.1/8", "::1/128", "203.0.113.5/24", "fe80::1/64")
	for _, tt := range []struct {
		bind, advertise string
		local           host
		want            string // "bind advertise", or a part of the error
	}{
		{"127.0.0.1:0", "", many, "127.0.0.1:0 127.0.0.1:0"},
		{"localhost:7", "", many, "127.0.0.1:7 127.0.0.1:0"},
		{"[::1]:0", "", many, "[::1]:0 [::1]:0"},
		{"10.0.0.5:7", "", many, "10.0.0.5:7 10.0.0.5:0"},
		{"0.0.0.0:7", "", many, "0.0.0.0:7 10.0.0.5:0"},
		{":7", "", many, "0.0.0.0:7 10.0.0.5:0"},
		{"[::]:7", "", many, "[::]:7 10.0.0.5:0"},
		{"[::]:7", "", interfaces("fd00::5/64", "203.0.113.5/24"), "[::]:7 [fd00::5]:0"},
		{"0.0.0.0:7", "", interfaces("fd00::5/64"), "0.0.0.0:7 [fd00::5]:0"},
		{":7", "", interfaces("fd00::5/64"), "0.0.0.0:7 [fd00::5]:0"},
		{"10.0.0.5:7", "fd00::5", many, "IP versions"},
		{"[fd00::5]:7", "me.example", many, "IP versions"},
		{"[::1]:7", "localhost", many, "[::1]:7 [::1]:0"},
		{"localhost:7", "10.0.0.5", many, "loopback"},
		{"0.0.0.0:7", "", public, "set advertise"},
		{"[::]:7", "", public, "set advertise"},
		{"0.0.0.0:7", "203.0.113.5", public, "0.0.0.0:7 203.0.113.5:0"},
		{"0.0.0.0:7", "203.0.113.5:9", public, "0.0.0.0:7 203.0.113.5:9"},
		{"0.0.0.0:7", "fd00::5", public, "0.0.0.0:7 [fd00::5]:0"},
		{"0.0.0.0:7", "[fd00::5]:9", public, "0.0.0.0:7 [fd00::5]:9"},
		{"0.0.0.0:7", "me.example", public, "0.0.0.0:7 10.1.1.1:0"},
		{"0.0.0.0:7", "0.0.0.0", many, "set advertise"},
		{"0.0.0.0:7", "[::]:7", many, "set advertise"},
		{"0.0.0.0:7", "127.0.0.1", many, "set advertise"},
		{"10.0.0.5:7", "localhost:7", many, "set advertise"},
		{"10.0.0.5:7", "::1:7946:x", many, "ambiguous"},
		{"nowhere:7", "", many, "bind"},
		{"::1:7946", "", many, "ambiguous"},
	} {
		a, err := findAddresses(context.Background(),
			Config{Bind: tt.bind, Advertise: tt.advertise, Insecure: true, Resolver: dns, host: tt.local})
		got := a.bind.String() + " " + a.advertise.String()
		if err != nil {
			if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("bind %s, advertise %s: %v, want %q", tt.bind, tt.advertise, err, tt.want)
			}
		} else if got != tt.want {
			t.Errorf("bind %s, advertise %s: got %s, want %s", tt.bind, tt.advertise, got, tt.want)
		}
	}
}

func TestSecretIsNeededBeyondLoopback(t *testing.T) {
	for _, c := range []Config{{Bind: "10.0.0.5:7"}, {Bind: "0.0.0.0:7"}} {
		c.host = interfaces("10.0.0.5/8")
		_, err := findAddresses(context.Background(), c)
		expect.ErrorSays(t, c.Bind+" without a secret", err, ErrConfig, "secret ... insecure")
		c.Secrets = [][]byte{make([]byte, 16)}
		if _, err := findAddresses(context.Background(), c); err != nil {
			t.Errorf("%s with a secret: %v", c.Bind, err)
		}
	}
}

// Debian resolves a host's own name, here h1, to 127.0.1.1.
func TestLoopbackBindNeedsLocalSeeds(t *testing.T) {
	dns := &fakeDNS{hosts: map[string][]string{"h1": {"127.0.1.1"}, "h2": {"10.0.0.2"}}}
	check := func(bind string, join ...string) error {
		return CheckAddresses(t.Context(),
			Config{Name: "n1", Bind: bind, Join: join, Insecure: true, Resolver: dns, host: interfaces("10.0.0.1/8")})
	}
	expect.ErrorSays(t, "the own name", check("h1", "h1", "h2"), ErrConfig, "h1 ... 127.0.1.1 ... h2 ... 10.0.0.2")
	expect.ErrorSays(t, "the default", check("", "[fd00::2]"), ErrConfig, "loopback ... fd00::2")
	expect.Is(t, "local and unknown seeds", check("h1", "h1:7947", "[::1]", "0.0.0.0:7948", "unknown"), nil)
	expect.Is(t, "all interfaces", check("0.0.0.0", "h1", "h2"), nil)
}

// filteringDNS answers like Go's resolver after it has dropped a record with a malformed target.
type filteringDNS struct{ *fakeDNS }

func (d filteringDNS) LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error) {
	_, records, _ := d.fakeDNS.LookupSRV(ctx, service, proto, name)
	return name, records, &net.DNSError{Err: "DNS response contained records which contain invalid names", Name: name}
}

func TestSRVTargetsAreAbsoluteAndIndependent(t *testing.T) {
	dns := &fakeDNS{
		hosts: map[string][]string{"a.example.": {"10.0.0.1"}, "a.example": {"10.9.9.9"}}, // a search domain's wildcard
		srv: map[string][]*net.SRV{"_jatah._tcp.example": {
			{Target: "gone.example.", Port: 1}, {Target: "a.example.", Port: 2}, {Target: "10.0.0.3.", Port: 3}}},
	}
	want := []netip.AddrPort{netip.MustParseAddrPort("10.0.0.1:2"), netip.MustParseAddrPort("10.0.0.3:3")}
	for _, r := range []Resolver{dns, filteringDNS{dns}} {
		got, err := seed{srv: "_jatah._tcp.example"}.resolve(t.Context(), r)
		expect.Is(t, "error", err, nil)
		expect.Equal(t, "addresses", got, want)
	}
}
