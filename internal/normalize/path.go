package normalize

import (
	"errors"
	"net/url"
	"path"
	"slices"
	"strings"
)

// A Question is a point on which applications normalize requests differently. A variant of a request answers each
// question with yes or no.
type Question string

// These questions change the path itself.
const (
	KeepsDots       Question = "keeps .."        // chi and gin do not clean paths
	KeepsEncoded    Question = "keeps %2F"       // to http.ServeMux it is part of an element
	turnsBackslash  Question = "turns backslash" // IIS, and the URL parser of JavaScript
	readsHost       Question = "reads //host"    // the same parser takes //x/login for /login
	dropsParameters Question = "drops ;x"        // Java servers
)

// maxPathBytes bounds the size of the path, times the number of variants. Each variant rebuilds the path several times.
// A path of any size may have two variants.
const maxPathBytes = 8 << 10

// Affords reports whether a path is short enough to be read in all variants of that many questions.
func Affords(p string, questions int) bool {
	return questions == 1 || len(p) <= maxPathBytes>>questions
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
	return u.EscapedPath() // ignores RawPath if Path was changed
}

// twice escapes an encoded slash again, so that it survives unescaping.
var twice = strings.NewReplacer("%2F", "%252F", "%2f", "%252F")

// Path returns one variant of the unescaped path p. raw is its [RawPath]. suppose gives the variant's answers, and is
// asked only if the answer matters. With literal, empty and "." elements stay unless the path also has "..".
func Path(p, raw string, literal bool, suppose func(Question) bool) string {
	encodedSlash := strings.Contains(raw, "%2F") || strings.Contains(raw, "%2f")
	if encodedSlash && suppose(KeepsEncoded) {
		p, _ = url.PathUnescape(twice.Replace(raw)) // raw is valid
	}
	if strings.Contains(p, `\`) && suppose(turnsBackslash) {
		p = strings.ReplaceAll(p, `\`, "/")
	}
	if strings.HasPrefix(p, "//") && suppose(readsHost) {
		p = withoutHost(p)
	}
	if strings.Contains(p, ";") && suppose(dropsParameters) {
		p = withoutParameters(p)
	}
	dots := strings.Contains(p, "/../") || strings.HasSuffix(p, "/..")
	switch {
	case dots && suppose(KeepsDots):
		return withoutEmpty(p)
	case !dots && literal:
		return p
	}
	return cleaned(p)
}

// Paths returns all variants of a URL's path, nearly always one. ok is false if there are too many for its length.
func Paths(u *url.URL) (variants []string, ok bool) {
	raw := RawPath(u)
	var asked []Question
	// Bit i of answers is the answer to asked[i]. A new question gets a higher bit, so no variant is missed.
	for answers := 0; answers < 1<<len(asked); answers++ {
		variants = append(variants, Path(u.Path, raw, false, func(about Question) bool {
			if !slices.Contains(asked, about) {
				asked = append(asked, about)
			}
			return answers&(1<<slices.Index(asked, about)) != 0
		}))
		if len(asked) > 0 && !Affords(u.Path, len(asked)) {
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
