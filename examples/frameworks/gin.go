package frameworks

import (
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/jatah-io/jatah/middleware"
)

// Gin returns gin middleware for an engine or a group: r.Use(frameworks.Gin(e)). Add it after gin.Recovery.
func Gin(e *middleware.RuleSet) gin.HandlerFunc {
	return func(c *gin.Context) {
		served := false
		defer func() {
			if served {
				return
			}
			c.Abort()
			// gin.Recovery would answer a dropped request with an empty 200.
			p := recover()
			if p == http.ErrAbortHandler { //nolint:errorlint // net/http compares in the same way
				drop(c)
			} else if p != nil {
				panic(p)
			}
		}()
		e.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			served = true
			c.Request = r
			c.Next()
			// c.Writer sends the status late, so the edge's writer may not have seen it yet.
			if v := middleware.FromContext(r.Context()); v != nil {
				v.Answered(c.Writer.Status(), int64(c.Writer.Size()))
			}
		})).ServeHTTP(c.Writer, c.Request)
	}
}

// drop closes the connection. If that is not possible, as with HTTP/2, it sends a minimal answer.
func drop(c *gin.Context) {
	if canHijack(c.Writer) {
		conn, _, err := c.Writer.Hijack()
		if err == nil {
			_ = conn.Close()
			return
		}
	}
	c.AbortWithStatus(http.StatusTooManyRequests)
}

// canHijack asks the writer below gin's, because gin's own writer always has the method Hijack.
func canHijack(w gin.ResponseWriter) bool {
	wrapper, ok := w.(interface{ Unwrap() http.ResponseWriter })
	if !ok {
		return false
	}
	_, ok = wrapper.Unwrap().(http.Hijacker)
	return ok
}
