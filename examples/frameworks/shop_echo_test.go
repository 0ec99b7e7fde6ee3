package frameworks_test

import (
	"errors"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/labstack/echo/v5"
	echomiddleware "github.com/labstack/echo/v5/middleware"

	jatahecho "github.com/jatah-io/jatah/contrib/echo"
	"github.com/jatah-io/jatah/middleware"
)

func echoShop(t *testing.T, cfg shopConfig) shop {
	e := echo.NewWithConfig(echo.Config{
		FormParseMaxMemory: formMemory,
		Logger:             slog.New(slog.DiscardHandler),
		HTTPErrorHandler: func(c *echo.Context, err error) {
			if errors.Is(err, errSignedOut) {
				err = echo.ErrUnauthorized
			}
			echo.DefaultHTTPErrorHandler(false)(c, err)
		},
	})
	for _, l := range cfg.stack {
		e.Use(echoLayer(l, cfg))
	}
	for path, h := range mounted {
		e.Any(path, echo.WrapHandler(h))
	}
	backends := echomiddleware.NewRoundRobinBalancer([]*echomiddleware.ProxyTarget{{URL: backend(t)}})
	e.GET("/proxy", func(*echo.Context) error { return nil }, echomiddleware.Proxy(backends))
	e.Any("/page", func(c *echo.Context) error { return c.HTML(http.StatusOK, page) })
	e.GET("/panic", func(*echo.Context) error { panic("broken") })
	e.Any("/verdict", func(c *echo.Context) error { return c.String(http.StatusOK, verdictOf(c.Request().Context())) })
	e.Any("/stream", func(c *echo.Context) error { return c.Stream(http.StatusOK, "text/html", strings.NewReader(page)) })
	e.GET("/headers", func(c *echo.Context) error {
		changeHeaders(c.QueryParam("limit"), c.Response().Header().Set, c.Response().Header().Del)
		return nil
	})
	e.POST("/upload", func(c *echo.Context) error {
		form, err := c.MultipartForm()
		if err != nil {
			return err
		}
		return c.String(http.StatusOK, strconv.FormatInt(form.File["file"][0].Size, 10))
	})
	e.POST("/echo", func(c *echo.Context) error {
		body, _ := io.ReadAll(c.Request().Body)
		return c.Blob(http.StatusOK, "text/plain", body)
	})
	e.POST("/login", func(c *echo.Context) error {
		if c.QueryParam("password") == "right" {
			middleware.ReportSuccess(c.Request().Context())
		}
		return c.HTML(http.StatusOK, page)
	})
	e.GET("/forbidden", func(c *echo.Context) error { return c.NoContent(http.StatusForbidden) })
	e.GET("/slow", func(c *echo.Context) error {
		<-c.Request().Context().Done()
		return c.Request().Context().Err()
	})
	e.GET("/error", func(*echo.Context) error { return errSignedOut })
	return serveShop(t, cfg, e)
}

func echoLayer(l layer, cfg shopConfig) echo.MiddlewareFunc {
	switch l {
	case ourLimit:
		if cfg.rules == nil {
			return jatahecho.Limit(cfg.api, middleware.ByIP)
		}
		return jatahecho.Middleware(cfg.rules)
	case wideLimit:
		return jatahecho.Middleware(cfg.wideRules)
	case recovery:
		return echomiddleware.Recover()
	case redirects:
		return func(next echo.HandlerFunc) echo.HandlerFunc {
			return func(c *echo.Context) error {
				if err := next(c); !errors.Is(err, errSignedOut) {
					return err
				}
				return c.Redirect(http.StatusSeeOther, "/login")
			}
		}
	case timeouts:
		return echomiddleware.ContextTimeout(patience)
	case files:
		return echomiddleware.StaticWithConfig(echomiddleware.StaticConfig{HTML5: true, Root: ".", Filesystem: assets})
	}
	return echomiddleware.Gzip()
}
