// Package normalize maps the variants of a name or a route that applications treat as equal to one canonical form.
package normalize

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// Fold returns s in lower case. Letters with the same upper case become the same letter, such as s and the long s.
func Fold(s string) string {
	for i := range len(s) {
		if c := s[i]; c >= utf8.RuneSelf || 'A' <= c && c <= 'Z' {
			return strings.Map(fold, s)
		}
	}
	return s // as for most paths
}

func fold(r rune) rune { return unicode.ToLower(unicode.ToUpper(r)) }

// Same reports whether Fold(a) equals Fold(b). It allocates nothing. Unlike strings.EqualFold, it takes the Turkish
// letters for an i, as Java and .NET do.
func Same(a, b string) bool {
	for _, want := range a {
		have, size := utf8.DecodeRuneInString(b)
		if size == 0 || fold(have) != fold(want) {
			return false
		}
		b = b[size:]
	}
	return b == ""
}

// SuffixStarts has the characters that start a suffix of a path's last element. Rails routes /login.json to /login,
// and some routers trim white space.
const SuffixStarts = ". \t\r\n"

// Stem returns a path without its trailing slash, and without the suffix of its last element. "/" stays.
func Stem(path string) string {
	if len(path) > 1 {
		path = strings.TrimSuffix(path, "/")
	}
	last := strings.LastIndexByte(path, '/') + 1
	if i := strings.IndexAny(path[last:], SuffixStarts); i > 0 {
		return path[:last+i]
	}
	return path
}
