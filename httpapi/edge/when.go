package edge

import (
	"slices"
	"strings"
)

// Condition reports whether a rule matches a request. It is called concurrently.
type Condition func(*Request) bool

// Anonymous matches requests without an account.
func Anonymous() Condition { return func(q *Request) bool { return q.Account == "" } }

// Authenticated matches requests with an account.
func Authenticated() Condition { return func(q *Request) bool { return q.Account != "" } }

// HasHeader matches if the header is present and not empty.
func HasHeader(name string) Condition {
	return func(q *Request) bool {
		q.free = q.free && !strings.EqualFold(name, preflightHeader)
		return q.header(name) != ""
	}
}

// HeaderIs matches if any line of the header equals value.
func HeaderIs(name, value string) Condition {
	return func(q *Request) bool {
		holds := slices.Contains(q.headers(name), value)
		q.free = q.free && !(holds && strings.EqualFold(name, preflightHeader))
		return holds
	}
}

// HasCookie matches if the cookie is present and not empty.
func HasCookie(name string) Condition {
	return func(q *Request) bool { return cookie(q, name) != "" }
}

// Method matches the given methods. GET includes HEAD. With OPTIONS, the rule also counts CORS preflights.
func Method(methods ...string) Condition {
	return func(q *Request) bool {
		q.free = q.free && !slices.Contains(methods, "OPTIONS")
		return slices.Contains(methods, q.Method) || q.Method == "HEAD" && slices.Contains(methods, "GET")
	}
}

// Path matches the given patterns. /api/* matches /api and everything below it. Any other * matches one element. Case
// matters. Paths are cleaned first, so /api//x and /api/./x match /api/x.
//
// Servers disagree about ".." and the encoded slash %2F. If the choice of rule depends on how these are read, the
// request gets 400. To allow encoded slashes, list both forms: Path("/projects/*/export", "/projects/*/*/export").
func Path(patterns ...string) Condition {
	return func(q *Request) bool {
		p := q.path()
		return slices.ContainsFunc(patterns, func(pattern string) bool { return under(pattern, p) })
	}
}

func under(pattern, p string) bool {
	for {
		if pattern == "/*" || pattern == "*" {
			return true
		}
		want, restWant, moreWant := cut(pattern)
		have, restHave, moreHave := cut(p)
		if want != "*" && want != have || want == "*" && have == "" {
			return false
		}
		switch {
		case !moreWant:
			return !moreHave || restHave == "/"
		case !moreHave:
			return restWant == "/*"
		}
		pattern, p = restWant, restHave
	}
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

// Not matches if the condition does not.
func Not(c Condition) Condition { return func(q *Request) bool { return !c(q) } }

// Any matches if at least one condition does.
func Any(cs ...Condition) Condition {
	return func(q *Request) bool {
		return slices.ContainsFunc(cs, func(c Condition) bool { return c(q) })
	}
}
