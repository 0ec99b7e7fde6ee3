package costs

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/internal/lib/pathtree"
)

// parameter stands for text within one element of a path. A constrained one, such as {id:[0-9]+}, <int:id> or the pair
// {name}.{ext}, matches the same text, because only the router understands the constraint.
const parameter, constrainedParameter = "{}", "{:}"

// manyElements matches the ways in which routers write a parameter that may span elements. It works only at the end.
const manyElements = `/(\{\w+(\.\.\.|:path|:\.\+)\}|<path:\w+>|:\w+\+)`

// These are the ways in which routers write the rest of a path, an optional last element, and any other parameter.
// A colon starts a parameter only at the start of an element, because /users:search is an ordinary path.
var (
	restSyntax      = regexp.MustCompile(manyElements + `$`)
	misplacedRest   = regexp.MustCompile(manyElements + `.`)
	optionalSyntax  = regexp.MustCompile(`/(:\w+(\([^/]+\))?\?|\{[^/]+\?\})$`)
	parameterSyntax = regexp.MustCompile(`\{[^/]+\}|<[^/]+>|/:\w+([.-]:\w+)*(\([^/]+\))?`)
)

// patternsOf rewrites the parameters of a route in one syntax: /users/:id/{path...} becomes /users/{}/*. An optional
// element adds a pattern, so /users/:id? becomes /users/{} and /users. A name that is no path, such as
// "GET /users/{id}", has no parameters.
func patternsOf(route string) []string {
	if !strings.HasPrefix(route, "/") {
		return []string{route}
	}
	route = strings.TrimSuffix(route, "{$}") // how http.ServeMux marks the end of a path
	pattern := parameterSyntax.ReplaceAllStringFunc(restSyntax.ReplaceAllString(route, "/*"), func(text string) string {
		start := strings.IndexAny(text, "{<:")
		if strings.ContainsAny(text[start+1:], ":({<") {
			return text[:start] + constrainedParameter
		}
		return text[:start] + parameter
	})
	if optional := optionalSyntax.FindString(route); optional != "" {
		pattern = strings.TrimSuffix(pattern, "?")
		return []string{pattern, cmp.Or(pattern[:strings.LastIndexByte(pattern, '/')], "/")}
	}
	return []string{pattern}
}

// firstParameter finds the first parameter in an element of a pattern, and captures the text after it. A template
// understands only that parameter.
var firstParameter = regexp.MustCompile(`\{:?\}([^/]*)`)

// foreignSyntax finds what a router or a URL gives a meaning, but a template compares byte for byte: a query, an
// escape, the rest of a parameter, or an optional group. Other punctuation is text, as in /sms/+1555 or /jcr:content.
var foreignSyntax = regexp.MustCompile(`[{}<>?#%\\]|\(/|\(\.:`)

// foreignElement finds a whole element that is a parameter, as [id] is, or a regular expression: [0-9]+, .+ or (a|b).
var foreignElement = regexp.MustCompile(`/(\[+(\.\.\.)?[[:alpha:]]\w*\]+|(\[.+\]|\.)[*+]|\([^/]*\|[^/]*\))(/|$)`)

// isUnmatchable reports whether the paths that a route seems to stand for would miss its pattern.
func isUnmatchable(route, pattern string) bool {
	isPath := strings.HasPrefix(route, "/") || route == "*"
	text := firstParameter.ReplaceAllString(pattern, "x$1")
	isForeign := foreignSyntax.MatchString(text) || foreignElement.MatchString(text)
	return !isPath || isForeign || misplacedRest.MatchString(route)
}

// HasRouterSyntax reports whether a path has a parameter or a regular expression, in the syntax of any common router.
func HasRouterSyntax(path string) bool {
	path = strings.ReplaceAll(path, "%", "x") // text in an unescaped path
	return patternsOf(path)[0] != path || isUnmatchable(path, path)
}

// A template is a route that stands for many paths.
type template struct {
	pattern     string // see patternsOf
	cost        int64
	constrained bool // the router may give some of its paths to a more general route, so it cannot be cheaper
}

// newTemplate returns the template for a result of patternsOf.
func newTemplate(written string, cost int64) template {
	pattern := strings.ReplaceAll(written, constrainedParameter, parameter)
	return template{pattern: pattern, cost: cost, constrained: pattern != written}
}

func (t template) isPrefix() bool { return strings.HasSuffix(t.pattern, "*") }

// wholeElements returns how all paths of t begin, as a prefix for a [pathtree.Tree].
func (t template) wholeElements() string {
	elements := strings.Split(t.pattern, "/")
	for i, element := range elements {
		if strings.Contains(element, parameter) || strings.HasSuffix(element, "*") {
			elements[i] = pathtree.Any
		}
	}
	return strings.Join(elements, "/")
}

// matches compares byte for byte, except that a parameter matches any text within its element.
func (t template) matches(path string) bool {
	for pattern := t.pattern; ; {
		want, restWant, moreWant := strings.Cut(pattern, "/")
		have, restHave, moreHave := strings.Cut(path, "/")
		if prefix, ok := strings.CutSuffix(want, "*"); ok {
			before, after, _ := strings.Cut(prefix, parameter)
			rest, ok := strings.CutPrefix(have, before)
			return ok && strings.Contains(rest, after)
		}
		same := want == have
		if before, after, ok := strings.Cut(want, parameter); ok { // it may be empty: chi routes /v/x to /v{n}/x
			rest, hasBefore := strings.CutPrefix(have, before)
			same = hasBefore && have != "" && strings.HasSuffix(rest, after)
		}
		if !same || !moreWant || !moreHave {
			return same && moreWant == moreHave
		}
		pattern, path = restWant, restHave
	}
}

// covers reports whether t matches all paths of u.
func (t template) covers(u template) bool {
	missesLongerPaths := u.isPrefix() && !t.isPrefix()
	return t.matches(u.pattern) && !missesLongerPaths
}

// matching appends the routes with a parameter that match a path.
func (x *index) matching(all []template, path string) []template {
	if x.templates == nil {
		return all
	}
	for _, t := range pathtree.Append(x.templates, make([]*template, 0, 8), path) {
		if t.matches(path) {
			all = append(all, *t)
		}
	}
	return all
}

// mostSpecific returns the cost of a path, given the result of matching, to which it may append. A path that has
// neither such a route nor a listed prefix costs unlisted.
//
// The most specific route applies, so /api/users/{id} can be cheaper than /api/*. Where neither of two routes is more
// specific, as with /{language}/export and /static/*, routers disagree, and the higher cost applies.
func (x *index) mostSpecific(matching []template, path string, unlisted int64) (cost int64) {
	if t, ok := x.longestPrefix(path); ok {
		matching = append(matching, t)
	}
	switch len(matching) {
	case 0:
		return unlisted
	case 1:
		return matching[0].cost
	}
	for _, t := range matching {
		moreSpecific := func(u template) bool { return !u.constrained && t.covers(u) && !u.covers(t) }
		if !slices.ContainsFunc(matching, moreSpecific) {
			cost = max(cost, t.cost)
		}
	}
	return cost
}
