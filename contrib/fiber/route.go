package jatahfiber

import (
	"net/http"

	"github.com/gofiber/fiber/v3"

	"github.com/jatah-io/jatah/middleware"
)

// ByRoute counts requests by their route in Fiber, so that /users/1 and /users/2 share the value "GET /users/:id". HEAD
// counts as GET. Requests without a route for their method and path share the value "unmatched", so a client cannot get
// new keys by inventing paths. To limit each address on each route, join it with [middleware.ByIP].
//
// A handler that was added with Use, such as one for static files, is no route. Only [Limit] and [Middleware] know the
// route. In any other middleware, all requests are unmatched.
var ByRoute = middleware.KeyFunc(func(q *middleware.Request) (string, bool) {
	if route, ok := q.Context().Value(routeKey{}).(string); ok {
		return route, true
	}
	return unmatched, true
})

const unmatched = "unmatched"

// routeKey is the key of the context value that carries the route to [ByRoute].
type routeKey struct{}

// routeOf looks ahead, because in middleware from Use, c.Route is that of the middleware itself.
func routeOf(c fiber.Ctx) string {
	route := c.Endpoint()
	if route == nil {
		return unmatched
	}
	method := route.Method
	if method == http.MethodHead {
		method = http.MethodGet
	}
	return method + " " + route.Path
}
