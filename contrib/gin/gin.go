package jatahgin

import (
	"context"
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/middleware"
)

// Limit returns middleware that counts every request against l, under the given key. It responds and panics as
// [middleware.Limit] does.
func Limit(l *jatah.Limiter, key middleware.Key) gin.HandlerFunc {
	return adapt(middleware.Limit(l, key))
}

// Middleware returns middleware that applies rules to each request, as [middleware.RuleSet.Middleware] does.
func Middleware(rules *middleware.RuleSet) gin.HandlerFunc { return adapt(rules.Middleware) }

func adapt(limit func(http.Handler) http.Handler) gin.HandlerFunc {
	return func(c *gin.Context) {
		served := false
		defer func() {
			if !served {
				c.Abort()
			}
		}()
		ctx := context.WithValue(c.Request.Context(), routeKey{}, routeOf(c))
		limit(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			served = true
			c.Request = r
			c.Next()
			// c.Writer sends the status late, so the middleware's writer may not have seen it yet.
			if v := middleware.FromContext(r.Context()); v != nil {
				v.ReportResponse(c.Writer.Status(), int64(c.Writer.Size()))
			}
		})).ServeHTTP(c.Writer, c.Request.WithContext(ctx))
	}
}
