package jatahecho

import (
	"net/http"

	"github.com/labstack/echo/v5"

	"github.com/jatah-io/jatah/middleware"
)

// ByRoute counts requests by their route in Echo, so that /users/1 and /users/2 share the value "GET /users/:id". HEAD
// counts as GET. Requests without a route for their method and path share the value "unmatched", so a client cannot get
// new keys by inventing paths. To limit each address on each route, join it with [middleware.ByIP].
//
// All methods of a route from Any share one value, which is its path. Only [Limit] and [Middleware] know the route, and
// not in Pre, which runs before the router. Anywhere else, all requests are unmatched.
var ByRoute = middleware.KeyFunc(func(q *middleware.Request) (string, bool) {
	if route, ok := q.Context().Value(routeKey{}).(string); ok {
		return route, true
	}
	return unmatched, true
})

const unmatched = "unmatched"

// routeKey is the key of the context value that carries the route to [ByRoute].
type routeKey struct{}

// routeOf takes the route's method instead of the request's, because a route from Any accepts invented methods.
func routeOf(c *echo.Context) string {
	route := c.RouteInfo()
	method := route.Method
	switch {
	case route.Path == "", method == echo.RouteNotFound: // a group with middleware has such routes for all other paths
		return unmatched
	case method == echo.RouteAny:
		return route.Path
	case method == http.MethodHead:
		method = http.MethodGet
	}
	return method + " " + route.Path
}
