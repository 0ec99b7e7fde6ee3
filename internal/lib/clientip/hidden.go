package clientip

import (
	"net/http"
	"net/netip"
	"strings"
)

// carrier is the shared address space of RFC 6598. Clouds and overlay networks use it internally.
var carrier = netip.MustParsePrefix("100.64.0.0/10")

// mayBeProxy reports whether a peer has an internal address, or none.
func mayBeProxy(a netip.Addr) bool {
	return !a.IsValid() || a.IsLoopback() || a.IsPrivate() || a.IsLinkLocalUnicast() || carrier.Contains(a)
}

// forwardingHeaders lists headers in which proxies report their client.
var forwardingHeaders = [...]string{
	forwardedFor, forwarded, "Cf-Connecting-Ip", "X-Real-Ip", "True-Client-Ip", "X-Client-Ip",
}

// forwardingHeader returns the name of one of the forwardingHeaders in h, or "".
func forwardingHeader(h http.Header) string {
	for _, name := range forwardingHeaders {
		if len(h[name]) > 0 {
			return name
		}
	}
	return ""
}

// HidesClient reports whether counted, the address that a request is counted by, belongs to a proxy that nobody has
// configured: the address is internal, and the request has a forwarding header. If such a header names the address,
// the application's framework has already found the client.
func (r *Resolver) HidesClient(counted netip.Addr, h http.Header) bool {
	if r.none || r.TrustsAny() || !mayBeProxy(counted) || forwardingHeader(h) == "" {
		return false
	}
	isSeparator := func(c rune) bool { return strings.ContainsRune(",;=\" \t", c) }
	for _, name := range forwardingHeaders {
		for _, line := range h[name] {
			for entry := range strings.FieldsFuncSeq(line, isSeparator) {
				if addr, ok := readAddr(entry); ok && addr == counted {
					return false
				}
			}
		}
	}
	return true
}
