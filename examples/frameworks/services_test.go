package frameworks_test

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/gofiber/fiber/v3"
	"github.com/labstack/echo/v5"
	echomiddleware "github.com/labstack/echo/v5/middleware"
	golimiter "github.com/sethvargo/go-limiter"
	"github.com/sethvargo/go-limiter/httplimit"
	ulule "github.com/ulule/limiter/v3"
	"github.com/ulule/limiter/v3/drivers/middleware/stdlib"
	"github.com/valyala/fasthttp"
)

// This file has the parts of the services in page_test.go that a conversion does not change.

func hello(http.ResponseWriter, *http.Request) {}

func userKey(r *http.Request) (string, error) { return r.Header.Get("User"), nil }

type customer struct {
	ID        string
	PerMinute int
}

// premiumRate is the rate per minute of customers whose ID begins with "premium".
const premiumRate = 115

func customerOf(r *http.Request) customer {
	c := customer{ID: r.Header.Get("User"), PerMinute: 100}
	if strings.HasPrefix(c.ID, "premium") {
		c.PerMinute = premiumRate
	}
	return c
}

// guard admits a request after an error, as many services do, so a client that can cause one evades the limit.
func guard(allow func(context.Context, customer) (bool, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if ok, err := allow(r.Context(), customerOf(r)); !ok && err == nil {
			w.WriteHeader(http.StatusTooManyRequests)
		}
	})
}

func ululeService(store ulule.Store) http.Handler {
	return ululeServiceAt(store, ulule.Rate{Limit: 100, Period: time.Minute})
}

func ululeServiceAt(store ulule.Store, rate ulule.Rate) http.Handler {
	l := ulule.New(store, rate)
	key := stdlib.WithKeyGetter(func(r *http.Request) string { return r.Header.Get("User") })
	return stdlib.NewMiddleware(l, key).Handler(http.HandlerFunc(hello))
}

func goLimiterService(store golimiter.Store) (http.Handler, error) {
	m, err := httplimit.NewMiddleware(store, userKey)
	if err != nil {
		return nil, err
	}
	return m.Handle(http.HandlerFunc(hello)), nil
}

func echoService(store echomiddleware.RateLimiterStore) http.Handler {
	e := echo.New()
	e.Use(echomiddleware.RateLimiterWithConfig(echomiddleware.RateLimiterConfig{
		Store:               store,
		IdentifierExtractor: func(c *echo.Context) (string, error) { return userKey(c.Request()) },
	}))
	e.GET("/", func(c *echo.Context) error { return c.NoContent(http.StatusOK) })
	return e
}

func fiberService(app *fiber.App) http.Handler {
	app.Get("/", func(fiber.Ctx) error { return nil })
	return fiberHandler(app)
}

// fiberHandler serves requests without a body. It avoids fasthttp's server, whose goroutines would outlive a bubble.
func fiberHandler(app *fiber.App) http.Handler {
	serve := app.Handler()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var c fasthttp.RequestCtx
		c.Init(new(fasthttp.Request), net.TCPAddrFromAddrPort(netip.MustParseAddrPort(r.RemoteAddr)), nil)
		c.Request.Header.SetMethod(r.Method)
		c.Request.SetRequestURI(r.RequestURI)
		for name := range r.Header {
			c.Request.Header.Set(name, r.Header.Get(name))
		}
		serve(&c)
		for name, value := range c.Response.Header.All() {
			w.Header().Add(string(name), string(value))
		}
		w.WriteHeader(c.Response.StatusCode())
		w.Write(c.Response.Body())
	})
}
