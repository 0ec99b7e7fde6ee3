package client

import (
	"errors"
	"log/slog"
	"net/http"
	"net/netip"
	"strings"

	"github.com/jatah-io/jatah/internal/lib/clientip"
)

// addresses trusts no proxy. It has no warnings to give, because it resolves no header.
var addresses, _ = clientip.New(clientip.Config{Logger: slog.New(slog.DiscardHandler)}) // the settings are valid

// AddressKey returns the key that the embedded middleware gives an IP address, which may have a port: "192.0.2.1" for
// IPv4, and the network "2001:db8:1:2::/64" for IPv6, because one visitor can use all of its addresses. Everything that
// is not an IP address, such as the peer of a unix socket, shares the key "unknown".
//
// Of a list, as in X-Forwarded-For, the last entry counts: the nearest proxy wrote it, and a visitor can forge others.
// Behind several proxies that entry is a proxy too, so pass the visitor's address alone.
func AddressKey(address string) Key { return Key{addresses.Key(parseAddress(address))} }

// parseAddress returns the zero Addr if the last entry of a list is no address.
//
// CloudFront adds a port to an IPv6 address without brackets. The two together may be a valid address too, but no
// platform writes "::" for a single group of zeros.
func parseAddress(list string) netip.Addr {
	text := strings.TrimSpace(list[strings.LastIndexByte(list, ',')+1:])
	addr := addresses.AddrOf(text, nil)
	groups := 0
	if addr.Is6() && text[0] != '[' && strings.Contains(text, "::") {
		for range strings.FieldsFuncSeq(text, func(c rune) bool { return c == ':' }) {
			groups++
		}
	}
	abbreviatesOneGroup := groups == 7
	if i := strings.LastIndexByte(text, ':'); i >= 0 && (!addr.IsValid() || abbreviatesOneGroup) {
		if withoutPort := addresses.AddrOf("["+text[:i]+"]"+text[i:], nil); withoutPort.IsValid() {
			return withoutPort
		}
	}
	return addr
}

const hiddenClients = "requests come through a proxy that is not trusted, so all visitors share one limit: " +
	"set MiddlewareConfig.Address to a function that reads the proxy's header"

var errHiddenClient = errors.New("client: " + hiddenClients)

// checkProxy reports the first request that is counted by the address of a proxy. It turns each such 429 into an error,
// because the visitor may not have sent anything before.
func (m *middleware) checkProxy(r *http.Request, counted netip.Addr, v *verdict) {
	tooMany := !v.OK && v.Err == nil && !v.Blocked && !v.unavailable()
	if (!tooMany && m.reportedProxy.Load()) || !addresses.HidesClient(counted, r.Header) {
		return
	}
	isFirst := !m.reportedProxy.Swap(true)
	if tooMany {
		*v = m.fail(r, errHiddenClient)
	} else if isFirst {
		m.cfg.OnError(r, errHiddenClient)
	}
}
