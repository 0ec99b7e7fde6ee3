package normalize

import (
	"errors"
	"net/url"
	"path"
	"slices"
	"strings"
)

// An Ambiguity is a normalization that some web frameworks apply and others do not. For example, Java servers serve
// /login;x as /login, while http.ServeMux does not. We cannot know which framework is behind the limiter, so we
// consider both. Each combination of such choices is a variant of the request, so n ambiguities make 2^n variants.
type Ambiguity string

// These ambiguities change the path itself.
const (
	KeepsDots        Ambiguity = "keeps .."        // chi and gin do not clean paths
	keepsEncoded     Ambiguity = "keeps %2F"       // to http.ServeMux it is part of an element
	backslashIsSlash Ambiguity = "turns backslash" // IIS, and the URL parser of JavaScript
	readsHost        Ambiguity = "reads //host"    // the same parser takes //x/login for /login
	dropsParameters  Ambiguity = "drops ;x"        // Java servers
)

// maxPathBytes bounds the size of the path, times the number of variants. Each variant rebuilds the path several times.
// A path of any size may have two variants.
const maxPathBytes = 8 << 10

// WithinBudget reports whether a path is short enough to be read in all variants of that many ambiguities.
func WithinBudget(p string, ambiguities int) bool {
	return ambiguities == 1 || len(p) <= maxPathBytes>>ambiguities
}

// ParseTarget parses the path and query of a request line.
func ParseTarget(target string) (*url.URL, error) {
	u, err := url.ParseRequestURI(target)
	if err != nil {
		return nil, err
	}
	if strings.Contains(target, "#") {
		// Servers disagree on whether "#" ends the path. Legitimate clients never send it.
		return nil, errors.New("it has a fragment")
	}
	return u, nil
}

// RawPath returns the escaped path if unescaping may lose information. It is empty for nearly all requests.
func RawPath(u *url.URL) string {
	if u.RawPath == "" {
		return ""
	}
	// EscapedPath would lose the %2F of a path that also has an unescaped character such as ^. Routers do not.
	if p, err := url.PathUnescape(u.RawPath); err != nil || p != u.Path {
		return "" // Path was changed
	}
	return u.RawPath
}

// doubleEscape escapes an encoded slash again, so that it survives unescaping.
var doubleEscape = strings.NewReplacer("%2F", "%252F", "%2f", "%252F")

// Path returns one variant of the unescaped path p. raw is its [RawPath]. assumes reports whether the variant applies
// a normalization, and is called only for those that would change p. With literal, empty and "." elements stay unless
// the path also has "..", so that an exemption for /health does not cover //health.
func Path(p, raw string, literal bool, assumes func(Ambiguity) bool) string {
	p = separated(p, raw, assumes)
	dots := strings.Contains(p, "/../") || strings.HasSuffix(p, "/..")
	switch {
	case dots && assumes(KeepsDots):
		return withoutEmpty(p)
	case !dots && literal:
		return p
	}
	return cleaned(p)
}

// separated decides what separates the elements of a path, and what belongs to none.
func separated(p, raw string, assumes func(Ambiguity) bool) string {
	encodedSlash := strings.Contains(raw, "%2F") || strings.Contains(raw, "%2f")
	if encodedSlash && assumes(keepsEncoded) {
		p, _ = url.PathUnescape(doubleEscape.Replace(raw)) // raw is valid
	}
	if strings.Contains(p, `\`) && assumes(backslashIsSlash) {
		p = strings.ReplaceAll(p, `\`, "/")
	}
	if strings.HasPrefix(p, "//") && assumes(readsHost) {
		p = withoutHost(p)
	}
	if strings.Contains(p, ";") && assumes(dropsParameters) {
		p = withoutParameters(p)
	}
	return p
}

// Uncleaned is like [Path] for routers that give an empty element or a dot to a parameter, and so serve /%2e/login by
// /{language}/login. Some of them merge slashes first, so there can be two results. An empty element becomes a dot.
// For a path without such elements, the result is nil.
func Uncleaned(p, raw string, assumes func(Ambiguity) bool) []string {
	p = separated(p, raw, assumes)
	switch {
	case strings.Contains(p, "//"):
		// Matches do not overlap, so /// needs a second pass.
		filled := strings.ReplaceAll(strings.ReplaceAll(p, "//", "/./"), "//", "/./")
		for strings.Contains(p, "//") {
			p = strings.ReplaceAll(p, "//", "/")
		}
		return []string{filled, p}
	case strings.Contains(p, "/./") || strings.HasSuffix(p, "/."):
		return []string{p}
	}
	return nil
}

// Paths returns all variants of a URL's path, nearly always one. ok is false if there are too many for its length.
func Paths(u *url.URL) (variants []string, ok bool) {
	raw := RawPath(u)
	var seen []Ambiguity
	// Bit i of variant says whether it assumes seen[i]. A new ambiguity gets a higher bit, so no variant is missed.
	for variant := 0; variant < 1<<len(seen); variant++ {
		assumes := func(a Ambiguity) bool {
			if !slices.Contains(seen, a) {
				seen = append(seen, a)
			}
			return variant&(1<<slices.Index(seen, a)) != 0
		}
		variants = append(variants, Path(u.Path, raw, false, assumes))
		variants = append(variants, Uncleaned(u.Path, raw, assumes)...)
		if len(seen) > 0 && !WithinBudget(u.Path, len(seen)) {
			return nil, false
		}
	}
	return variants, true
}

// withoutHost turns //host/a into /a.
func withoutHost(p string) string {
	p = strings.TrimLeft(p, "/")
	if i := strings.IndexByte(p, '/'); i >= 0 {
		return p[i:]
	}
	return ""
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
