package middleware

import (
	"net/http"
	"reflect"
	"strings"

	"github.com/jatah-io/jatah/internal/normalize"
)

// ByRoute is the request's route. It is the first of these that applies:
//
//   - If the middleware directly wraps an http.ServeMux, it is the pattern of that mux, such as "GET /users/{id}".
//     Requests that the mux redirects or does not match share the part "unmatched", because a client can invent them.
//   - If the middleware runs inside a ServeMux, it is the pattern that led there. All routes below a pattern such as
//     "/" then share one key, so the middleware logs a warning.
//   - Otherwise it is [ByMethod] and the path in lower case, without a trailing slash and without a suffix such as
//     .json. If paths contain ids, group them with conditions and [Constant] instead.
var ByRoute KeyPart = newPart(term{kind: always}, byRoute)

// redirectType identifies a redirect. Its pattern does not: for CONNECT, ServeMux returns the client's path instead.
var redirectType = reflect.TypeOf(http.RedirectHandler("/", http.StatusTemporaryRedirect))

func byRoute(q *Request) (string, bool) {
	switch {
	case q.mux != nil:
		handler, pattern := q.mux.Handler(q.HTTP)
		if pattern == "" || reflect.TypeOf(handler) == redirectType {
			return "unmatched", true
		}
		return pattern, true
	case q.HTTP != nil && q.HTTP.Pattern != "":
		q.set.warnIfSubtree(q.HTTP.Pattern)
		return q.HTTP.Pattern, true // with the path instead, each /users/N would get a fresh limit
	}
	return q.methodKey() + " " + normalize.Fold(normalize.Stem(q.path())), true
}

// warnIfSubtree logs the first pattern that may hide several routes. Routers such as chi write a subtree as /api/*.
func (rs *RuleSet) warnIfSubtree(pattern string) {
	if strings.HasSuffix(pattern, "/") || strings.HasSuffix(pattern, "...}") || strings.HasSuffix(pattern, "/*") {
		rs.subtreeWarning.Do(func() {
			rs.log.Warn("ByRoute gives all routes below a pattern one key: if that is not intended, "+
				"put the middleware directly around your http.ServeMux, or around each route's handler", "pattern", pattern)
		})
	}
}
