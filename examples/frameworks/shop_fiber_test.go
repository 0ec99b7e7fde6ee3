package frameworks_test

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/gofiber/fiber/v3"
	"github.com/gofiber/fiber/v3/middleware/adaptor"
	"github.com/gofiber/fiber/v3/middleware/compress"
	"github.com/gofiber/fiber/v3/middleware/proxy"
	recoverer "github.com/gofiber/fiber/v3/middleware/recover"
	"github.com/gofiber/fiber/v3/middleware/static"
	"github.com/gofiber/fiber/v3/middleware/timeout"
	"github.com/valyala/fasthttp"

	jatahfiber "github.com/jatah-io/jatah/contrib/fiber"
	"github.com/jatah-io/jatah/middleware"
)

func fiberShop(t *testing.T, cfg shopConfig) shop {
	app := fiber.New(fiber.Config{
		StreamRequestBody: true,
		ErrorHandler: func(c fiber.Ctx, err error) error {
			if errors.Is(err, errSignedOut) {
				err = fiber.ErrUnauthorized
			}
			return fiber.DefaultErrorHandler(c, err)
		},
	})
	for _, l := range cfg.stack {
		app.Use(fiberLayer(l, cfg))
	}
	for path, h := range mounted {
		app.All(path, adaptor.HTTPHandler(h))
	}
	policy := proxy.DefaultSecurityPolicy()
	policy.AllowPrivateIPs = true // the backend is on loopback
	before := proxy.WithSecurityPolicy(policy)
	t.Cleanup(func() { proxy.WithSecurityPolicy(before) })
	upstream := backend(t).String()
	app.Get("/proxy", func(c fiber.Ctx) error { return proxy.Do(c, upstream+c.OriginalURL()) })
	app.All("/page", func(c fiber.Ctx) error { return c.SendString(page) })
	app.Get("/panic", func(fiber.Ctx) error { panic("broken") })
	app.All("/verdict", func(c fiber.Ctx) error { return c.SendString(verdictOf(c)) })
	app.All("/stream", func(c fiber.Ctx) error { return c.SendStream(strings.NewReader(page), len(page)) })
	app.Get("/headers", func(c fiber.Ctx) error {
		changeHeaders(c.Query("limit"), c.Set, c.Response().Header.Del)
		return nil
	})
	app.Post("/upload", func(c fiber.Ctx) error {
		file, err := c.FormFile("file")
		if err != nil {
			return err
		}
		return c.SendString(strconv.FormatInt(file.Size, 10))
	})
	app.Post("/echo", func(c fiber.Ctx) error {
		if c.Request().BodyStream() == nil {
			return errors.New("the stream is gone")
		}
		_, err := io.Copy(c, c.Request().BodyStream())
		return err
	})
	app.Post("/login", func(c fiber.Ctx) error {
		if c.Query("password") == "right" {
			middleware.ReportSuccess(c)
		}
		return c.SendString(page)
	})
	app.Get("/forbidden", func(c fiber.Ctx) error { return c.Status(http.StatusForbidden).Send(nil) })
	app.Get("/slow", func(fiber.Ctx) error {
		<-t.Context().Done()
		return nil
	})
	app.Get("/error", func(fiber.Ctx) error { return errSignedOut })
	return serveFiber(t, cfg, app)
}

func fiberLayer(l layer, cfg shopConfig) fiber.Handler {
	switch l {
	case ourLimit:
		if cfg.rules == nil {
			return jatahfiber.Limit(cfg.api, middleware.ByIP)
		}
		return jatahfiber.Middleware(cfg.rules)
	case wideLimit:
		return jatahfiber.Middleware(cfg.wideRules)
	case recovery:
		return recoverer.New()
	case redirects:
		return func(c fiber.Ctx) error {
			if err := c.Next(); !errors.Is(err, errSignedOut) {
				return err
			}
			return c.Redirect().To("/login")
		}
	case timeouts:
		return timeout.New(fiber.Ctx.Next, timeout.Config{Timeout: patience})
	case files:
		return static.New("", static.Config{FS: assets, NotFoundHandler: func(c fiber.Ctx) error {
			return c.Status(http.StatusOK).SendString(page)
		}})
	}
	return compress.New()
}

// serveFiber serves an app with fasthttp's server.
func serveFiber(t *testing.T, cfg shopConfig, app *fiber.App) shop {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	scheme, client := "http://", &http.Client{Transport: new(http.Transport)}
	if cfg.tls {
		certified := httptest.NewTLSServer(nil) // only for its certificate, and a client that trusts it
		certified.Close()
		scheme, client, listener = "https://", certified.Client(), tls.NewListener(listener, certified.TLS)
	}
	var open sync.WaitGroup // app.Shutdown would wait for the connections too, but in steps of 100 ms
	app.Server().ConnState = func(_ net.Conn, state fasthttp.ConnState) {
		switch state {
		case fasthttp.StateNew:
			open.Add(1)
		case fasthttp.StateClosed:
			open.Done()
		}
	}
	go func() { _ = app.Listener(listener, fiber.ListenConfig{DisableStartupMessage: true}) }()
	t.Cleanup(func() {
		client.CloseIdleConnections()
		_ = listener.Close()
		open.Wait()
	})
	return shopAt(scheme+listener.Addr().String(), client)
}
