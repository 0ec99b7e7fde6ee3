package jatahfiber_test

import (
	"context"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/gofiber/fiber/v3"

	"github.com/jatah-io/jatah"
	jatahfiber "github.com/jatah-io/jatah/contrib/fiber"
	"github.com/jatah-io/jatah/middleware"
)

// start returns a node that runs alone.
func start(t *testing.T) *jatah.Node {
	node, err := jatah.Start(t.Context(), jatah.Config{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Close() })
	return node
}

func TestByRoute(t *testing.T) {
	node := start(t)
	api := node.MustDefine(jatah.Limit{Name: "api", Rate: jatah.PerDay(1000)})
	var keys []string
	rules, err := middleware.New(node, middleware.Config{
		Rules:   []middleware.Rule{{Limits: []middleware.RuleLimit{{Limiter: api, Key: jatahfiber.ByRoute}}}},
		Decided: func(_ context.Context, _ time.Time, v *middleware.Verdict) { keys = append(keys, v.Takes[0].Key) },
	})
	if err != nil {
		t.Fatal(err)
	}
	limit := jatahfiber.Middleware(rules)
	app, shop, ok := fiber.New(), fiber.New(), func(fiber.Ctx) error { return nil }
	app.Use(limit)
	app.Use("/static", ok)
	app.Get("/users/:id", ok)
	app.Get("/files/*", ok)
	app.All("/any", ok)
	app.Group("/teams/:id", limit).Get("/members", ok)
	app.Post("/login", limit, ok)
	shop.Use(limit)
	shop.Get("/items/:id", ok)
	app.Use("/shop", shop)

	// A request in a group, or to a route with its own middleware, is counted again there.
	for request, want := range map[string]string{
		"GET /users/1":          "GET /users/:id",
		"HEAD /users/2":         "GET /users/:id",
		"GET /files/a/b":        "GET /files/*",
		"GET /teams/1/members":  "GET /teams/:id/members, GET /teams/:id/members",
		"POST /login":           "POST /login, POST /login",
		"GET /invented":         "unmatched",
		"PUT /users/1":          "unmatched",
		"GET /USERS/3/":         "GET /users/:id",
		"GET /teams/1/invented": "unmatched, unmatched",
		"PUT /any":              "PUT /any",
		"INVENTED /any":         "",
		"GET /static/a.css":     "unmatched",
		"GET /shop/items/1":     "GET /shop/items/:id, GET /shop/items/:id",
	} {
		keys = nil
		method, path, _ := strings.Cut(request, " ")
		if _, err := app.Test(httptest.NewRequest(method, path, nil), fiber.TestConfig{}); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(keys, ", "); got != want {
			t.Errorf("%s has the keys %q, want %q", request, got, want)
		}
	}
}
