package accesslog

import (
	"bytes"
	"net/netip"
	"time"
)

const stampLayout = "02/Jan/2006:15:04:05 -0700"

// parseCombined reads this line, and ignores what follows it. Values keep the escapes that the server wrote.
//
//	host:port address ident account [time] "request" status size "referer" "user agent" "forwarded"
//
// Only Apache's vhost_combined has host:port. The common format ends after size.
func (p *parser) parseCombined(line []byte, r *record) bool {
	// The client chooses the account, which may hold spaces and brackets. It cannot hold a bare quote.
	end := bytes.Index(line, []byte(`] "`))
	if end < 0 {
		return false
	}
	start := bytes.LastIndexByte(line[:end], '[')
	if start < 1 || !p.readStamp(line[start+1:end], r) {
		return false
	}
	host, ok := readClient(line[:start-1], r)
	if !ok {
		return false
	}
	request, rest, _ := quoted(line[end+2:])
	status, rest, _ := cut(skipSpace(rest), ' ')
	r.status = number(status)
	if r.status < 0 && string(status) != "-" {
		return false
	}
	r.status = max(r.status, 0)
	readRequest(request, r)

	_, rest, _ = cut(rest, ' ')
	referer, rest, hasReferer := quoted(rest)
	agent, rest, _ := quoted(skipSpace(rest))
	forwarded, _, _ := quoted(skipSpace(rest))
	if beginsWithAddress(forwarded) { // other formats log other things in this place
		r.forwarded = forwarded
	}
	r.format = "common"
	if hasReferer {
		r.format = "combined"
	}
	switch p.field {
	case "user_agent":
		r.field = agent
	case "referer":
		r.field = referer
	case "forwarded":
		r.field = r.forwarded
	case "host":
		r.field = host
	}
	return true
}

func (p *parser) readStamp(stamp []byte, r *record) bool {
	if !bytes.Equal(stamp, p.stamp) {
		t, err := time.ParseInLocation(stampLayout, string(stamp), time.UTC)
		if err != nil {
			return false
		}
		p.stamp = append(p.stamp[:0], stamp...)
		p.stampTime = t
	}
	r.time = p.stampTime
	r.coarse = len(stamp) == len(stampLayout)
	return true
}

// readClient parses the fields before the time and returns the virtual host.
func readClient(head []byte, r *record) (host []byte, ok bool) {
	address, rest, _ := cut(head, ' ')
	ident, rest, ok := cut(rest, ' ')
	// Servers no longer look up the ident, so a second word other than "-" is the address if two more words follow.
	if string(ident) != "-" && bytes.HasPrefix(rest, []byte("- ")) {
		host = withoutPort(address)
		address = ident
		rest = rest[2:]
	}
	r.address = address
	if string(rest) != `""` { // Apache's empty account
		r.account = rest
	}
	// A line with a prefix, as from syslog, must not pass with the first word of the prefix as its address.
	noPrefix := host != nil || string(ident) == "-" || bytes.IndexByte(rest, ' ') < 0
	return host, ok && noPrefix
}

// readRequest reads "GET /path HTTP/1.1". Anything else, such as a TLS handshake, leaves method and target empty.
func readRequest(request []byte, r *record) {
	method, target, found := cut(request, ' ')
	if !found {
		return
	}
	for _, c := range method {
		if c < 'A' || c > 'Z' {
			return
		}
	}
	r.method = method
	r.target, _, _ = cut(target, ' ')
}

func beginsWithAddress(list []byte) bool {
	if len(list) < len("::1") {
		return false
	}
	first, _, _ := cut(list, ',')
	_, err := netip.ParseAddr(string(withoutPort(bytes.TrimSpace(first))))
	return err == nil
}
