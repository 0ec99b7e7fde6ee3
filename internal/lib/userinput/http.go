package userinput

import (
	"fmt"
	"net/url"
	"path"
	"strings"

	"github.com/jatah-io/jatah/internal/lib/costs"
)

// CheckPath rejects a pattern that middleware.Path would misread.
func CheckPath(s string) error {
	shown := Shorten(s)
	if !strings.HasPrefix(s, "/") || strings.ContainsAny(s, "?#") {
		return fmt.Errorf("%q is not a path: it must begin with / and have no query", shown)
	}
	if unescaped, err := url.PathUnescape(s); err == nil && unescaped != s {
		return fmt.Errorf("%q has an escape, but rules see unescaped paths: write %q", shown, Shorten(unescaped))
	}
	if clean := path.Clean(s); s != clean && s != clean+"/" {
		return fmt.Errorf("%q is not clean, but rules see cleaned paths: write %q", shown, Shorten(clean))
	}
	for element := range strings.SplitSeq(s[1:], "/") {
		if element != "*" && strings.Contains(element, "*") {
			return fmt.Errorf("%q has a * within an element: a * matches one whole element, "+
				"and a final * matches the rest of the path", shown)
		}
	}
	if strings.Contains(s, "/:") || costs.HasRouterSyntax(s) {
		return fmt.Errorf("%q has a parameter or a regular expression, which would only match itself: "+
			"write * for that whole element, or list the paths", shown)
	}
	return nil
}

// CheckParameter rejects the name of a query parameter that is empty, or has the punctuation of a query.
func CheckParameter(s string) error {
	if s == "" || strings.ContainsAny(s, "?&=;#% ") {
		return fmt.Errorf("%q is not a query parameter: write only its name, without escapes, such as api_key",
			Shorten(s))
	}
	return nil
}

// CheckMethod rejects a method that is invalid or not in upper case.
func CheckMethod(s string) error {
	if !isHTTPToken(s) || s != strings.ToUpper(s) {
		return fmt.Errorf("%q is not a method: write it in capitals, such as POST", Shorten(s))
	}
	return nil
}

// CheckHeader rejects a name that no header can have.
func CheckHeader(s string) error {
	if !isHTTPToken(s) {
		return fmt.Errorf("%q is not a header name: write one such as X-Api-Key", Shorten(s))
	}
	return nil
}

// CheckCookie rejects a name that no cookie can have.
func CheckCookie(s string) error {
	if !isHTTPToken(s) {
		return fmt.Errorf("%q is not a cookie name: write one such as sid", Shorten(s))
	}
	return nil
}

// isHTTPToken reports whether a word can be the name of a header, a cookie or a method.
func isHTTPToken(s string) bool {
	forbidden := func(r rune) bool { return r <= ' ' || r >= 0x7f || strings.ContainsRune(`"(),/:;<=>?@[\]{}`, r) }
	return s != "" && !strings.ContainsFunc(s, forbidden)
}

// CheckSubnet checks the prefix lengths by which a rule groups its clients. A length of 0 would give them all one key.
func CheckSubnet(ipv4Bits, ipv6Bits int) error {
	if ipv4Bits < 1 || ipv4Bits > 32 || ipv6Bits < 1 || ipv6Bits > 128 {
		return fmt.Errorf("a subnet has the prefix lengths %d and %d: give 1 to 32 for IPv4, and then 1 to 128 for IPv6",
			ipv4Bits, ipv6Bits)
	}
	return nil
}
