package accesslog

import (
	"bytes"
	"regexp"
	"slices"
)

// combinedNames are the places of the combined format, in the order of a line.
var combinedNames = [...]string{
	"host", "address", "account", "time", "path", "status", "referer", "user_agent", "forwarded",
}

// splitCombined reads this line, and ignores what follows it. A regular expression would be ten times slower.
//
//	host address - account [time] "request" status size "referer" "user agent" "forwarded"
//
// Most logs lack the host, and only nginx's main has forwarded. The common format ends after size.
func (f *format) splitCombined(line []byte, v *values) error {
	// The client chooses the account, which may hold spaces and brackets but no bare quote.
	end := bytes.Index(line, []byte(`] "`))
	start := bytes.LastIndex(line[:max(0, end)], []byte(" ["))
	if start < 0 {
		return errNoMatch
	}
	address, account, hasAccount := bytes.Cut(line[:start], []byte(" - "))
	// Older versions of ingress-nginx write "address - [addresses] - account". The list is not used as forwarded,
	// because in other logs a client could forge it through its account.
	if bytes.HasPrefix(account, []byte("[")) {
		if _, name, ok := bytes.Cut(account, []byte("] - ")); ok {
			account = name
		}
	}
	if _, name, ok := bytes.Cut(account, []byte(`" - `)); ok && account[0] == '"' { // the same list in quotes
		account = name
	}
	host, address, ok := f.cutHost(address)
	if !ok {
		return errNoMatch
	}
	request, rest := cutQuoted(line[end+1:])
	status, rest, hasSize := bytes.Cut(bytes.TrimPrefix(rest, []byte(" ")), []byte(" "))
	if !hasAccount || !hasSize {
		return errNoMatch
	}
	referer, rest := cutQuoted(rest[max(0, bytes.IndexByte(rest, ' ')):])
	agent, rest := cutQuoted(rest)
	forwarded, _ := cutQuoted(rest)

	found := [...][]byte{host, address, account, line[start+2 : end], request, status, referer, agent, forwarded}
	for field, place := range &f.places {
		if i := slices.Index(combinedNames[:], place); i >= 0 {
			v[field] = found[i]
		}
	}
	return nil
}

// hostThenAddress matches a host with an optional port, and the beginning of an address.
var hostThenAddress = regexp.MustCompile(`^([\w.*~-]+|\[[\w:]+\])(:\d+)? (?:\d+\.|[[:xdigit:]]*:|unix:)`)

// cutHost splits what comes before the account. It fails for a wrapper's prefix, and for another column.
func (f *format) cutHost(start []byte) (host, address []byte, ok bool) {
	first, address, hasTwo := bytes.Cut(start, []byte(" "))
	if !hasTwo || bytes.Contains(first, []byte(",")) {
		return nil, start, true
	}
	match := hostThenAddress.FindSubmatch(start)
	if match == nil {
		return nil, nil, false
	}
	// Scanners send an IP address as the host, or none. That could also be a column for X-Forwarded-For, so it counts
	// only after a line that leaves no doubt.
	host, port := match[1], match[2]
	f.hasHosts = f.hasHosts || port != nil || len(bytes.Trim(host, "0123456789.-")) > 0
	return host, address, f.hasHosts
}

// cutQuoted returns the quoted text that follows a leading space, with its escapes, and the rest. Without such a
// text, both are nil.
func cutQuoted(b []byte) (text, rest []byte) {
	if b, ok := bytes.CutPrefix(b, []byte(" ")); ok {
		text, rest, _ = quoted(b)
	}
	return text, rest
}
