package jatahgin

import (
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/jatah-io/jatah/middleware"
)

// ByRoute counts requests by their route in gin, so that /users/1 and /users/2 share the value "GET /users/:id". HEAD
// counts as GET. Requests without a route for their method and path share the value "unmatched", so a client cannot get
// new keys by inventing paths. To limit each address on each route, join it with [middleware.ByIP].
//
// Only [Limit] and [Middleware] know the route. In any other middleware, all requests are unmatched.
var ByRoute = middleware.KeyFunc(func(q *middleware.Request) (string, bool) {
	if route, ok := q.Context().Value(routeKey{}).(string); ok {
		return route, true
	}
	return unmatched, true
})

const unmatched = "unmatched"

// routeKey is the key of the context value that carries the route to [ByRoute].
type routeKey struct{}

// routeOf relies on gin choosing the route before it runs any middleware. A route has only the methods that the
// application has registered.
func routeOf(c *gin.Context) string {
	method, path := c.Request.Method, c.FullPath()
	if path == "" {
		return unmatched
	}
	if method == http.MethodHead {
		method = http.MethodGet
	}
	return method + " " + path
}
