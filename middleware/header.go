package middleware

import (
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/jatah-io/jatah/internal/lib/web"
)

// lines returns the lines of a header, whose name is canonical. It includes Host, which net/http stores separately.
func (q *matcher) lines(name string) []string {
	if name == "Host" {
		return []string{q.Host}
	}
	// A proxy that overwrites X-Api-Key lets a forged X_Api_Key through, so we cannot trust the alias. PHP reads it as
	// the same header, so we cannot ignore it either. That leaves rejecting the request.
	if len(q.aliasLines(name)) > 0 {
		q.readErr = fmt.Errorf("%w: it spells the header %s with other punctuation: send that name", ErrRequest, name)
	}
	return q.Header[name]
}

// aliasLines returns the lines of X_Api_Key and X.Api.Key for the name X-Api-Key, and the reverse.
func (q *matcher) aliasLines(name string) (lines []string) {
	if !q.aliasesRead {
		q.aliasesRead = true
		for alias := range q.Header {
			if strings.ContainsAny(alias, "_.") {
				q.aliases = append(q.aliases, alias)
			}
		}
	}
	plain := name
	if strings.ContainsAny(name, "_.") {
		plain = http.CanonicalHeaderKey(web.Dashed.Replace(name))
		lines = slices.Clone(q.Header[plain])
	}
	for _, alias := range q.aliases {
		if alias != name && len(alias) == len(name) && strings.EqualFold(web.Dashed.Replace(alias), plain) {
			lines = append(lines, q.Header[alias]...)
		}
	}
	return lines
}

// anyLine reports whether a line of a header passes a test. If another line fails, the application may read that one.
func (q *matcher) anyLine(name string, passes func(line string) bool) bool {
	lines := q.lines(name)
	if !slices.ContainsFunc(lines, passes) {
		return false
	}
	mixed := slices.ContainsFunc(lines, func(line string) bool { return !passes(line) })
	return !mixed || !q.assumes(ambiguity("other line of "+name))
}

// headerValue returns the value of a header in the current variant, or "".
func (q *matcher) headerValue(name string) string {
	values := make([]string, 0, 3)
	for _, line := range q.lines(name) {
		values = appendDistinct(values, normalizeHeader(name, line))
	}
	return q.oneOf("header", name, values)
}

// normalizeHeader removes from a header's value what servers ignore.
func normalizeHeader(name, value string) string {
	value = strings.TrimSpace(value)
	switch name {
	case "Host", "X-Forwarded-Host":
		return normalizeHost(value)
	case "Authorization", "Proxy-Authorization":
		if words := strings.Fields(value); len(words) > 1 {
			words[0] = http.CanonicalHeaderKey(words[0]) // bearer becomes Bearer
			return strings.Join(words, " ")
		}
	}
	return value
}

// normalizeHost returns a host in lower case, without its port and its final dot. Like Express, it accepts any port.
func normalizeHost(host string) string {
	end := ":"
	if strings.HasPrefix(host, "[") {
		end = "]"
	}
	host, _, _ = strings.Cut(host, end)
	return strings.ToLower(strings.Trim(host, "[]."))
}

// cookies returns the values of a cookie in the current variant. net/http skips cookies that other servers accept.
func (q *matcher) cookies(name string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, line := range q.Header["Cookie"] {
			for pair := range strings.SplitSeq(line, ";") {
				have, value, _ := strings.Cut(pair, "=")
				if !q.isCookie(name, strings.TrimSpace(have)) {
					continue
				}
				if !yield(normalizeCookie(value)) {
					return
				}
			}
		}
	}
}

// cookie returns the value of a cookie in the current variant, or "".
func (q *matcher) cookie(name string) string {
	values := make([]string, 0, 3)
	for value := range q.cookies(name) {
		values = appendDistinct(values, value)
	}
	return q.oneOf("cookie", name, values)
}

// hasCookie reports whether a cookie has a value. If it is also sent empty, the application may read that one.
func (q *matcher) hasCookie(name string) bool {
	var filled, empty bool
	for value := range q.cookies(name) {
		filled = filled || value != ""
		empty = empty || value == ""
	}
	if filled && empty {
		return !q.assumes(ambiguity("empty cookie " + name))
	}
	return filled
}

// isCookie compares the names of cookies. ASP.NET ignores their case.
func (q *matcher) isCookie(want, have string) bool {
	if want == have {
		return true
	}
	return !q.exempting && strings.EqualFold(want, have) && q.assumes("ignores the case of cookies")
}

// normalizeCookie removes quotes and escapes. Express reads %61 as a, and Django reads "\141" as a.
func normalizeCookie(value string) string {
	value = strings.TrimSpace(value)
	if strings.HasPrefix(value, `"`) {
		value = unquoted(strings.Trim(value, `"`))
	}
	if plain, err := url.PathUnescape(value); err == nil {
		return plain
	}
	return value
}

// unquoted resolves backslashes. Three octal digits after one are a byte, and any other character stands for itself.
func unquoted(s string) string {
	var b strings.Builder
	for {
		before, after, found := strings.Cut(s, `\`)
		b.WriteString(before)
		if !found || after == "" {
			return b.String()
		}
		c, size := after[0], 1
		if len(after) >= 3 {
			if n, err := strconv.ParseUint(after[:3], 8, 8); err == nil {
				c, size = byte(n), 3
			}
		}
		b.WriteByte(c)
		s = after[size:]
	}
}
