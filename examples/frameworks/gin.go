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
			if !served {
				c.Abort()
			}
		}()
		e.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			served = true
			c.Request = r
			c.Next()
			// c.Writer sends the status late, so the middleware's writer may not have seen it yet.
			if v := middleware.FromContext(r.Context()); v != nil {
				v.ReportResponse(c.Writer.Status(), int64(c.Writer.Size()))
			}
		})).ServeHTTP(c.Writer, c.Request)
	}
}
