package middleware

import (
	"net/url"
	"path"
	"strings"

	"github.com/jatah-io/jatah/internal/normalize"
)

// twice escapes an encoded slash again, so that it survives unescaping.
var twice = strings.NewReplacer("%2F", "%252F", "%2f", "%252F")

// knownPath is the path in one variant.
type knownPath struct {
	path    string
	unclear error
	set     bool
}

// path returns the path in the current variant. It is computed once for all rules, because it may be long.
func (q *Request) path() string {
	known := &q.variants.path
	if q.exempting {
		known = &q.variants.exemptPath
	}
	if !known.set {
		before := q.unclear
		q.unclear = nil
		known.path = q.readPath()
		known.unclear = q.unclear
		known.set = true
		q.unclear = before
	}
	if known.unclear != nil {
		q.unclear = known.unclear
	}
	return known.path
}

func (q *Request) readPath() string {
	p := q.Path
	encodedSlash := strings.Contains(q.rawPath, "%2F") || strings.Contains(q.rawPath, "%2f")
	if encodedSlash && q.suppose(keepsEncoded) {
		p, _ = url.PathUnescape(twice.Replace(q.rawPath)) // rawPath is valid
	}
	if strings.Contains(p, `\`) && q.suppose(turnsBackslash) {
		p = strings.ReplaceAll(p, `\`, "/")
	}
	if strings.HasPrefix(p, "//") && q.suppose(readsHost) {
		_, p, _ = cut(strings.TrimLeft(p, "/"))
	}
	if strings.Contains(p, ";") && q.suppose(dropsParameters) {
		p = withoutParameters(p)
	}
	dots := strings.Contains(p, "/../") || strings.HasSuffix(p, "/..")
	switch {
	case dots && q.suppose(keepsDots):
		return withoutEmpty(p)
	case !dots && q.exempting:
		return p
	}
	return cleaned(p)
}

// withoutParameters turns /a;x/b;y into /a/b.
func withoutParameters(p string) string {
	var b strings.Builder
	for element := range strings.SplitSeq(strings.TrimPrefix(p, "/"), "/") {
		name, _, _ := strings.Cut(element, ";")
		b.WriteString("/" + name)
	}
	return b.String()
}

// withoutEmpty removes empty and "." elements.
func withoutEmpty(p string) string {
	var b strings.Builder
	for element := range strings.SplitSeq(p, "/") {
		if element != "" && element != "." {
			b.WriteString("/" + element)
		}
	}
	return b.String()
}

// under reports whether the path p matches a pattern in the current variant.
func (q *Request) under(pattern, p string) bool {
	for {
		if pattern == "/*" || pattern == "*" {
			return true
		}
		want, restWant, moreWant := cut(pattern)
		have, restHave, moreHave := cut(p)
		last := !moreHave || restHave == "/"
		if !q.sameElement(want, have, last) {
			return false
		}
		switch {
		case !moreWant && q.exempting:
			return !moreHave
		case !moreWant:
			return last
		case !moreHave && restWant == "/":
			return !q.exempting && q.suppose(addsSlash)
		case !moreHave:
			return restWant == "/*"
		}
		pattern, p = restWant, restHave
	}
}

// sameElement compares an element of a pattern with one of the path. Only the path's last element can have a suffix.
func (q *Request) sameElement(want, have string, last bool) bool {
	switch {
	case want == "*":
		return have != ""
	case want == have:
		return true
	case want == "" || q.exempting:
		return false
	case normalize.Same(want, have):
		return q.suppose(ignoresCase)
	case last && len(have) > len(want):
		stem, next := have[:len(want)], have[len(want)]
		hasSuffix := strings.IndexByte(normalize.SuffixStarts, next) >= 0
		return hasSuffix && q.sameElement(want, stem, false) && q.suppose(ignoresSuffix)
	}
	return false
}

// cut splits the first element of a path off: "/a/b" is "a", "/b" and true.
func cut(p string) (element, rest string, more bool) {
	p = strings.TrimPrefix(p, "/")
	i := strings.IndexByte(p, '/')
	if i < 0 {
		return p, "", false
	}
	return p[:i], p[i:], true
}

// cleaned removes empty, "." and ".." elements. The result ends in a slash if the path ends in one of them.
func cleaned(p string) string {
	if p == "" {
		return "/"
	}
	if !strings.Contains(p, "//") && !strings.Contains(p, "/.") {
		return p
	}
	c := path.Clean("/" + p)
	namesDirectory := strings.HasSuffix(p, "/") || strings.HasSuffix(p, "/.") || strings.HasSuffix(p, "/..")
	if namesDirectory && c != "/" {
		c += "/"
	}
	return c
}
