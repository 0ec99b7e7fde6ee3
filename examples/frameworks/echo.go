package frameworks

import (
	"net/http"

	"github.com/labstack/echo/v5"

	"github.com/jatah-io/jatah/middleware"
)

// Echo returns echo middleware for an instance or a group: r.Use(frameworks.Echo(e)). Add it after echo's Recover.
//
// echo.WrapMiddleware(e.Middleware) is enough unless a limit has RefundSuccess, Counts or After, which need the status.
// Echo turns a handler's error into a response only after all middleware has returned.
func Echo(e *middleware.RuleSet) echo.MiddlewareFunc {
	return func(next echo.HandlerFunc) echo.HandlerFunc {
		return func(c *echo.Context) (err error) {
			outer := c.Response()
			e.Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				c.SetRequest(r)
				c.SetResponse(echo.NewResponse(w, c.Logger()))
				if err = next(c); err != nil {
					c.Echo().HTTPErrorHandler(c, err)
				}
			})).ServeHTTP(outer, c.Request())
			return err // The response is written, and echo does not write it twice.
		}
	}
}
