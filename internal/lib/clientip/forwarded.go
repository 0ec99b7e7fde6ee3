package clientip

import (
	"net/netip"
	"slices"
	"strings"
)

// cutElement takes the right-most element off a line of Forwarded.
//
// It reads from the right, because a client may leave an open quote on the left. That quote would swallow the proxy's
// element. From the right, a well-formed element is unambiguous: an opening quote follows "=", and an inner quote
// follows a backslash. readElement rejects malformed elements.
func cutElement(list string) (rest, element string, more bool) {
	quoted := false
	for i := len(list) - 1; i >= 0; i-- {
		switch c := list[i]; {
		case c == '"' && !quoted:
			quoted = true
		case c == '"' && i > 0 && list[i-1] == '=':
			quoted = false
		case c == ',' && !quoted:
			return list[:i], list[i+1:], true
		}
	}
	return "", list, false
}

// readElement returns the for= address of an RFC 7239 element. ok is false if the element has none or is malformed.
// Spaces around semicolons are accepted, because proxies write them.
func readElement(s string) (addr netip.Addr, ok bool) {
	for {
		s = trimLeft(s)
		if s != "" && s[0] != ';' {
			end := tokenLen(s)
			if end == 0 || end == len(s) || s[end] != '=' {
				return netip.Addr{}, false
			}
			name := s[:end]
			value, rest, read := cutValue(s[end+1:])
			if !read {
				return netip.Addr{}, false
			}
			if strings.EqualFold(name, "for") {
				if ok { // a repeated name is malformed
					return netip.Addr{}, false
				}
				addr, ok = readNode(value)
				if !ok {
					return netip.Addr{}, false
				}
			}
			s = trimLeft(rest)
		}
		if s == "" {
			return addr, ok
		}
		if s[0] != ';' {
			return netip.Addr{}, false
		}
		s = s[1:]
	}
}

// cutValue takes a token or a quoted string off the left. The value is as it was written, with quotes and escapes.
func cutValue(s string) (value, rest string, ok bool) {
	if !strings.HasPrefix(s, `"`) {
		end := tokenLen(s)
		return s[:end], s[end:], end > 0
	}
	for i := 1; i < len(s); i++ {
		switch c := s[i]; {
		case c == '"':
			return s[:i+1], s[i+1:], true
		case c == '\\':
			i++
			if i == len(s) || isControl(s[i]) {
				return "", "", false
			}
		case isControl(c):
			return "", "", false
		}
	}
	return "", "", false
}

// readNode reads the value of for=, which is IPv4 or IPv6 in brackets. A port or an obfuscated port (_p) may follow.
func readNode(value string) (netip.Addr, bool) {
	var buf [64]byte
	if value[0] == '"' {
		value = value[1 : len(value)-1]
		if strings.IndexByte(value, '\\') >= 0 {
			plain, ok := unescape(buf[:0], value)
			if !ok {
				return netip.Addr{}, false
			}
			value = string(plain)
		}
	}
	host, port := splitPort(value)
	if port != "" && !isPort(port) && !isHiddenPort(port) {
		return netip.Addr{}, false
	}
	if !strings.HasPrefix(host, "[") && strings.IndexByte(host, ':') >= 0 {
		return netip.Addr{}, false
	}
	return readHost(host)
}

// unescape appends the text of a quoted string to buf. It fails if buf is full, because no address is that long.
func unescape(buf []byte, s string) ([]byte, bool) {
	for i := 0; i < len(s); i++ {
		if s[i] == '\\' {
			i++
		}
		if len(buf) == cap(buf) {
			return nil, false
		}
		buf = append(buf, s[i])
	}
	return buf, true
}

// isHiddenPort reports whether s is a colon and an obfport of RFC 7239.
func isHiddenPort(s string) bool {
	if len(s) < 3 || s[0] != ':' || s[1] != '_' {
		return false
	}
	forbidden := func(c byte) bool { return !isAlphanumeric(c) && c != '.' && c != '_' && c != '-' }
	return !slices.ContainsFunc([]byte(s[2:]), forbidden)
}

// tokenLen returns the length of the HTTP token at the start of s.
func tokenLen(s string) int {
	for i := range len(s) {
		if c := s[i]; !isAlphanumeric(c) && strings.IndexByte("!#$%&'*+-.^_`|~", c) < 0 {
			return i
		}
	}
	return len(s)
}

func isToken(s string) bool { return s != "" && tokenLen(s) == len(s) }

func isAlphanumeric(c byte) bool {
	switch {
	case '0' <= c && c <= '9', 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z':
		return true
	}
	return false
}

// isControl reports whether a quoted string forbids c. A tab is allowed.
func isControl(c byte) bool {
	if c == '\t' {
		return false
	}
	return c < ' ' || c == 0x7f
}
