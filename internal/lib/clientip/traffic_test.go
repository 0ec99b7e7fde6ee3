package clientip

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"testing"
)

var tenNet = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}

func TestVisitorsWhoShareAKeyAreReported(t *testing.T) {
	const proxy, hidden, same = "10.0.0.5:1", "forwards for others", "come from one address"
	for _, c := range []struct {
		name, peer, header string
		values             []string // sent in turn; N is the request's number, and | separates lines
		requests           int
		want               string
	}{
		{"a balancer appends itself", proxy, forwardedFor, []string{"198.51.100.N, 203.0.113.80"}, 7, hidden},
		{"in its own line", proxy, forwardedFor, []string{"198.51.100.N|203.0.113.80"}, 200, hidden},
		{"in Forwarded", proxy, forwarded, []string{"for=198.51.100.N, for=203.0.113.80"}, 7, hidden},
		{"a CDN with many addresses", proxy, forwardedFor, []string{"198.51.100.N, 203.0.113.N"}, 7, hidden},
		{"a CDN as the peer", "203.0.113.80:1", forwardedFor, []string{"198.51.100.N"}, 7, hidden},
		{"a proxy overwrites the list", proxy, forwardedFor, []string{"203.0.113.80"}, 200, same},
		{"a single address", proxy, "X-Real-Ip", []string{"203.0.113.80"}, 200, same},
		{"an unreadable header", proxy, "X-Real-Ip", []string{"client-N"}, 200, same},
		{"many visitors", proxy, forwardedFor, []string{"198.51.100.N, 10.1.1.1"}, 200, ""},
		{"one of them lies", proxy, forwardedFor, []string{"198.51.100.N", "6.6.6.N, 203.0.113.9"}, 200, ""},
	} {
		log, lines := logged()
		r, err := New(Config{TrustedProxies: tenNet, Header: c.header, Logger: log})
		if err != nil {
			t.Fatal(err)
		}
		for i := range c.requests {
			value := strings.ReplaceAll(c.values[i%len(c.values)], "N", strconv.Itoa(i))
			clientOf(r, request(c.peer, c.header, strings.Split(value, "|")...))
		}
		got := lines()
		if wantLines := min(1, len(c.want)); len(got) != wantLines || !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("%s: logged %q, want %q", c.name, got, c.want)
		}
	}
}

func TestKeysOfAddressesAsCloudsWriteThem(t *testing.T) {
	for _, c := range []struct{ header, value, key string }{
		{forwardedFor, "198.51.100.7:46532", "198.51.100.7"},
		{forwardedFor, "[2001:db8::7]:46532", "2001:db8::/64"},
		{forwardedFor, "64:ff9b::c633:6407", "198.51.100.7"},
		{cloudFront, "198.51.100.7:46532", "198.51.100.7"},
		{cloudFront, "2001:db8:1:2:3:4:5:6:46532", "2001:db8:1:2::/64"},
		{cloudFront, "2001:db8::3:4:5:6:9985", "2001:db8::/64"}, // with its port, this is a valid address too
	} {
		r, err := New(Config{TrustedProxies: tenNet, Header: c.header, Logger: quiet})
		if err != nil {
			t.Fatal(err)
		}
		if got := r.Key(clientOf(r, request("10.0.0.5:1", c.header, c.value))); got != c.key {
			t.Errorf("%s: %s has the key %s, want %s", c.header, c.value, got, c.key)
		}
	}
}
