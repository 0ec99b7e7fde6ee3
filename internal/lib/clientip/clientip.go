package clientip

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"strings"
)

// Unknown is the key that [Resolver.Key] returns for a client without an IP address, as on a unix socket. All such
// clients share this key.
const Unknown = "unknown"

// These headers are lists. See readsList.
const (
	forwardedFor = "X-Forwarded-For"
	forwarded    = "Forwarded"
)

// cloudFront is a header that always ends in a port, and has no brackets around an IPv6 address.
const cloudFront = "Cloudfront-Viewer-Address"

// maxHops bounds the walk. No real chain of proxies is this long.
const maxHops = 64

// Config says which proxies to trust, and which header to read. The zero value trusts no proxy, so the client is the
// other end of the connection. [ParseTrust] fills the first four fields.
type Config struct {
	// TrustedProxies lists the networks of the proxies.
	TrustedProxies []netip.Prefix
	// TrustUnix trusts every connection over a unix socket, or from within the process, as a proxy.
	TrustUnix bool
	// Hops, if not 0, is the number of entries that the proxies append to the header, whatever their addresses are. It
	// excludes TrustedProxies and TrustUnix.
	Hops int
	// None means that the user has said that there is no proxy, so a private address is no reason for a warning.
	None bool

	// Header names the header in which the proxies report the client's address. The default is "X-Forwarded-For".
	// "Forwarded" and names that end in "-Forwarded-For" are read as lists too. Any other header, such as
	// "CF-Connecting-IP", must hold one address. Case does not matter.
	Header string

	// IPv6Prefix is the number of leading bits of an IPv6 address that form its key, from 1 to 128. The default is 64,
	// because one client usually controls a whole /64 network.
	IPv6Prefix int

	// Logger gets warnings about a likely misconfiguration, each kind once. The default is slog.Default().
	Logger *slog.Logger
}

// IPv6Prefix returns the number of leading bits of an IPv6 address that form its key.
func (r *Resolver) IPv6Prefix() int { return r.bits }

// TrustsAny reports whether any proxy is trusted.
func (c Config) TrustsAny() bool { return c.TrustUnix || c.Hops > 0 || len(c.TrustedProxies) > 0 }

// A Resolver finds the client's address in a request. Create a Resolver with [New]; the zero value is not valid. A
// Resolver is safe for concurrent use.
type Resolver struct {
	proxies Networks
	hops    int
	unix    bool
	none    bool
	header  string
	bits    int
	warn    warnings
}

// New returns a Resolver for c. It fails if a field is invalid, or if c sets Header but trusts no proxy. The errors
// name the fields of jatah.Config.
func New(c Config) (*Resolver, error) {
	proxies, err := NewNetworks(c.TrustedProxies)
	if err != nil {
		return nil, fmt.Errorf("TrustedProxies: %w", err)
	}
	r := &Resolver{proxies: proxies, hops: c.Hops, unix: c.TrustUnix, none: c.None, header: forwardedFor, bits: 64}
	r.warn.to, r.warn.byNumber = c.Logger, c.Hops > 0
	if c.Header != "" {
		if !isToken(c.Header) {
			return nil, fmt.Errorf("ClientHeader %q is not the name of a header: "+
				"want one such as X-Forwarded-For or CF-Connecting-IP", c.Header)
		}
		if !c.TrustsAny() {
			return nil, fmt.Errorf("ClientHeader %q has no effect while no proxy is trusted: set TrustedProxies "+
				"(JATAH_TRUSTED_PROXIES) to the addresses or the number of your proxies, or remove ClientHeader", c.Header)
		}
		r.header = http.CanonicalHeaderKey(c.Header)
	}
	if c.IPv6Prefix != 0 {
		if c.IPv6Prefix < 1 || c.IPv6Prefix > 128 {
			return nil, fmt.Errorf("IPv6Prefix %d: want 1 to 128 bits; networks have 64, customers often 56 or 48",
				c.IPv6Prefix)
		}
		r.bits = c.IPv6Prefix
	}
	return r, nil
}

// AddrOf returns the address of a request's client. The peer is the other end of the connection, such as "10.0.0.7" or
// "10.0.0.7:4711". The names in h must be canonical. The address has no zone, and ::ffff:192.0.2.1 becomes 192.0.2.1.
// The result is the zero Addr if the client has no IP address, as on a unix socket.
func (r *Resolver) AddrOf(peer string, h http.Header) netip.Addr {
	addr, _ := r.Resolve(peer, h)
	return addr
}

// Resolve is like [Resolver.AddrOf], and also reports whether addr is known to be the client's address. If known is
// false, you can still count requests by addr, but must not grant a privilege, such as an exemption.
//
// For example, known is false if a trusted proxy sends no readable header, because addr is then the proxy's own
// address.
func (r *Resolver) Resolve(peer string, h http.Header) (addr netip.Addr, known bool) {
	addr, _ = readAddr(peer)
	if r.hops == 0 && !r.trusts(peer, addr) {
		r.warnIfProxy(addr, isUnix(peer), h)
		return addr, addr.IsValid()
	}
	lines := h[r.header]
	if len(lines) == 0 {
		r.warn.missing(addr, r.header, h)
		return addr, false
	}
	var unread string
	if r.readsList() {
		addr, unread, known = r.walk(addr, lines)
	} else if client, ok := r.read(trim(lines[0])); ok && len(lines) == 1 {
		addr, known = client, true
	}
	isShort := r.hops > 0 && r.readsList() && !known // advice to raise the number would be wrong
	if !isShort && r.warn.samples() {
		r.warn.hiddenProxy(addr, r.lastOf([]string{unread}))
		r.warn.oneClient(addr, r.header)
	}
	return addr, known
}

// warnIfProxy looks for signs that an untrusted peer is a proxy.
func (r *Resolver) warnIfProxy(peer netip.Addr, isLocal bool, h http.Header) {
	r.warn.untrusted(peer, isLocal, h, r.TrustsAny() || r.none)
	if r.warn.untrustedOnce.Load() || !r.warn.samples() {
		return
	}
	behind := r.lastOf(h[r.header])
	if behind != "" {
		if client, _ := r.read(behind); client == peer { // the application has set RemoteAddr from the header
			behind = ""
		}
	}
	r.warn.hiddenProxy(peer, behind)
}

// readsList reports whether the header is a list of hops, and not one address. Proxies pass X-Forwarded-For on under
// names such as X-Original-Forwarded-For.
func (r *Resolver) readsList() bool {
	return r.header == forwarded || strings.HasSuffix(r.header, "-Forwarded-For")
}

// lastOf returns the right-most entry of a header, or "". It looks at a bounded tail, because clients write the text.
func (r *Resolver) lastOf(lines []string) string {
	if len(lines) == 0 {
		return ""
	}
	line := lines[len(lines)-1]
	_, entry, _ := r.cut(line[max(0, len(line)-128):])
	return trim(entry)
}

// Key returns the rate limit key for an address. An IPv4 address is its own key, such as "192.0.2.1". The key of an
// IPv6 address is its network, such as "2001:db8:1:2::/64", or the plain address if [Config.IPv6Prefix] is 128. A NAT64
// address (64:ff9b::/96) has the key of its IPv4 address. The zero Addr has the key [Unknown].
func (r *Resolver) Key(a netip.Addr) string {
	a = plain(a)
	if !a.IsValid() {
		return Unknown
	}
	a = Untranslated(a) // by their /64, all clients behind a translator would share one key
	var buf [64]byte
	if a.Is4() || r.bits == 128 {
		return string(a.AppendTo(buf[:0]))
	}
	return string(netip.PrefixFrom(a, r.bits).Masked().AppendTo(buf[:0]))
}

// TrustedPeer reports whether peer, an address with or without a port, is a trusted proxy. A trusted proxy may still
// pass on headers that the client wrote. [Config.Hops] names no proxy, and so trusts no peer.
func (r *Resolver) TrustedPeer(peer string) bool {
	addr, _ := readAddr(peer)
	return r.trusts(peer, addr)
}

// TrustsAny reports whether any proxy is trusted.
func (r *Resolver) TrustsAny() bool { return r.unix || r.hops > 0 || len(r.proxies) > 0 }

// NamesProxies reports whether [Resolver.TrustedPeer] is true for any peer.
func (r *Resolver) NamesProxies() bool { return r.unix || len(r.proxies) > 0 }

// ByNumber reports whether the proxies are known only by their number.
func (r *Resolver) ByNumber() bool { return r.hops > 0 }

func (r *Resolver) trusts(peer string, addr netip.Addr) bool {
	if addr.IsValid() && r.proxies.Contains(addr) {
		return true
	}
	return r.unix && isUnix(peer)
}

// walk reads a list from the right up to the client, which is the first untrusted address, or the entry that the number
// of proxies gives. unread is the text to the left of the client.
//
// known is false if the walk stops short of the client. The result is then the last trusted proxy. With a number, it is
// the peer: a request with too few entries has not passed all proxies, so its client may have written any of them.
func (r *Resolver) walk(peer netip.Addr, lines []string) (client netip.Addr, unread string, known bool) {
	last := peer
	hops := 0
	for i := len(lines) - 1; i >= 0; i-- {
		for rest, more := lines[i], true; more; {
			var entry string
			rest, entry, more = r.cut(rest)
			entry = trim(entry)
			if entry == "" {
				continue
			}
			addr, ok := r.read(entry)
			if !ok {
				return last, "", false
			}
			hops++
			if hops < r.hops {
				continue
			}
			last = addr
			if isClient := !r.proxies.Contains(addr); isClient || hops == maxHops {
				if rest == "" && i > 0 {
					rest = lines[i-1]
				}
				return last, rest, isClient
			}
		}
	}
	if hops < r.hops {
		r.warn.tooFewEntries(peer, r.header, hops)
		return peer, "", false
	}
	return last, "", hops > 0
}

// cut takes the right-most entry off a list.
func (r *Resolver) cut(list string) (rest, entry string, more bool) {
	if r.header == forwarded {
		return cutElement(list)
	}
	if i := strings.LastIndexByte(list, ','); i >= 0 {
		return list[:i], list[i+1:], true
	}
	return "", list, false
}

func (r *Resolver) read(entry string) (netip.Addr, bool) {
	if r.header == forwarded {
		return readElement(entry)
	}
	if r.header == cloudFront {
		if i := strings.LastIndexByte(entry, ':'); i >= 0 && isPort(entry[i:]) {
			return readHost(entry[:i])
		}
	}
	return readAddr(entry)
}
