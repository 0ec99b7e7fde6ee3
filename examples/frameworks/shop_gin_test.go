package frameworks_test

import (
	"io"
	"net/http"
	"net/http/httputil"
	"testing"

	"github.com/gin-contrib/gzip"
	"github.com/gin-contrib/timeout"
	"github.com/gin-gonic/gin"

	jatahgin "github.com/jatah-io/jatah/contrib/gin"
	"github.com/jatah-io/jatah/middleware"
)

func ginShop(t *testing.T, cfg shopConfig) shop {
	gin.SetMode(gin.ReleaseMode)
	r := gin.New()
	r.MaxMultipartMemory = formMemory
	for _, l := range cfg.stack {
		r.Use(ginLayer(l, cfg, r))
	}
	for path, h := range mounted {
		r.Any(path, gin.WrapH(h))
	}
	r.GET("/proxy", gin.WrapH(httputil.NewSingleHostReverseProxy(backend(t))))
	r.Any("/page", func(c *gin.Context) { c.String(http.StatusOK, "%s", page) })
	r.GET("/panic", func(*gin.Context) { panic("broken") })
	r.Any("/verdict", func(c *gin.Context) { c.String(http.StatusOK, "%s", verdictOf(c)) })
	r.Any("/stream", func(c *gin.Context) {
		c.Writer.Flush()
		c.Stream(func(w io.Writer) bool {
			_, _ = io.WriteString(w, page)
			return false
		})
	})
	r.GET("/headers", func(c *gin.Context) { changeHeaders(c.Query("limit"), c.Header, c.Writer.Header().Del) })
	r.POST("/upload", func(c *gin.Context) {
		if file, err := c.FormFile("file"); err == nil {
			c.String(http.StatusOK, "%d", file.Size)
		}
	})
	r.POST("/echo", func(c *gin.Context) {
		body, _ := c.GetRawData()
		c.Data(http.StatusOK, "text/plain", body)
	})
	r.POST("/login", func(c *gin.Context) {
		if c.Query("password") == "right" {
			middleware.ReportSuccess(c)
		}
		c.String(http.StatusOK, "%s", page)
	})
	r.GET("/forbidden", func(c *gin.Context) { c.Status(http.StatusForbidden) })
	r.GET("/slow", func(c *gin.Context) {
		<-c.Request.Context().Done()
		ginUnavailable(c)
	})
	r.GET("/error", func(c *gin.Context) {
		c.Status(http.StatusUnauthorized) // gin sends it only after all middleware
		_ = c.Error(errSignedOut)
	})
	return serveShop(t, cfg, r)
}

func ginUnavailable(c *gin.Context) { c.String(http.StatusServiceUnavailable, "too slow") }

func ginLayer(l layer, cfg shopConfig, r *gin.Engine) gin.HandlerFunc {
	switch l {
	case ourLimit:
		if cfg.rules == nil {
			return jatahgin.Limit(cfg.api, middleware.ByIP)
		}
		return jatahgin.Middleware(cfg.rules)
	case wideLimit:
		return jatahgin.Middleware(cfg.wideRules)
	case recovery:
		return gin.RecoveryWithWriter(io.Discard)
	case redirects:
		return func(c *gin.Context) {
			c.Next()
			if len(c.Errors) > 0 {
				c.Redirect(http.StatusSeeOther, "/login")
			}
		}
	case timeouts:
		return timeout.New(timeout.WithTimeout(patience), timeout.WithResponse(ginUnavailable))
	case files:
		r.NoRoute(gin.WrapF(serveAsset))
		return (*gin.Context).Next
	}
	return gzip.Gzip(gzip.DefaultCompression)
}

// An application may also wrap the whole engine, without the adapter.
func TestGinsContextReachesAMiddlewareAroundTheEngine(t *testing.T) {
	gin.SetMode(gin.ReleaseMode)
	r := gin.New()
	r.POST("/login", func(c *gin.Context) { middleware.ReportSuccess(c) })
	s := scenario{rule: refundSuccess, request: "POST /login"}
	cfg := s.config(t, nil)
	wrapped := serveShop(t, cfg, cfg.rules.Middleware(r))
	for range 3 {
		if got := s.send(t, wrapped); got.status != http.StatusOK {
			t.Fatalf("a correct login got %d", got.status)
		}
	}
}
