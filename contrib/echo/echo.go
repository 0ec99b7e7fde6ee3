package jatahecho

import (
	"context"
	"net/http"

	"github.com/labstack/echo/v5"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/middleware"
)

// Limit returns middleware that counts every request against l, under the given key. It responds and panics as
// [middleware.Limit] does.
func Limit(l *jatah.Limiter, key middleware.Key) echo.MiddlewareFunc {
	return adapt(middleware.Limit(l, key))
}

// Middleware returns middleware that applies rules to each request, as [middleware.RuleSet.Middleware] does.
func Middleware(rules *middleware.RuleSet) echo.MiddlewareFunc { return adapt(rules.Middleware) }

func adapt(limit func(http.Handler) http.Handler) echo.MiddlewareFunc {
	return func(next echo.HandlerFunc) echo.HandlerFunc {
		return func(c *echo.Context) (err error) {
			outer := c.Response()
			ctx := context.WithValue(c.Request().Context(), routeKey{}, routeOf(c))
			limit(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				c.SetRequest(r)
				c.SetResponse(echo.NewResponse(w, c.Logger()))
				if err = next(c); err != nil {
					c.Echo().HTTPErrorHandler(c, err)
				}
			})).ServeHTTP(outer, c.Request().WithContext(ctx))
			return err // The response is written, and echo does not write it twice.
		}
	}
}
