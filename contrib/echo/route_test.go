package jatahecho_test

import (
	"context"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/labstack/echo/v5"

	"github.com/jatah-io/jatah"
	jatahecho "github.com/jatah-io/jatah/contrib/echo"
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
		Rules:   []middleware.Rule{{Limits: []middleware.RuleLimit{{Limiter: api, Key: jatahecho.ByRoute}}}},
		Decided: func(_ context.Context, _ time.Time, v *middleware.Verdict) { keys = append(keys, v.Takes[0].Key) },
	})
	if err != nil {
		t.Fatal(err)
	}
	limit := jatahecho.Middleware(rules)
	router, ok := echo.New(), func(*echo.Context) error { return nil }
	router.Use(limit)
	router.Match([]string{"GET", "HEAD"}, "/users/:id", ok)
	router.GET("/files/*", ok)
	router.Any("/any", ok)
	router.Group("/teams/:id", limit).GET("/members", ok)
	router.POST("/login", ok, limit)

	// A request in a group, or to a route with its own middleware, is counted again there.
	for request, want := range map[string]string{
		"GET /users/1":          "GET /users/:id",
		"HEAD /users/2":         "GET /users/:id",
		"GET /files/a/b":        "GET /files/*",
		"GET /teams/1/members":  "GET /teams/:id/members, GET /teams/:id/members",
		"POST /login":           "POST /login, POST /login",
		"GET /invented":         "unmatched",
		"PUT /users/1":          "unmatched",
		"GET /teams/1/invented": "unmatched, unmatched",
		"PUT /any":              "/any",
		"INVENTED /any":         "/any",
		"OPTIONS /users/1":      "unmatched",
	} {
		keys = nil
		method, path, _ := strings.Cut(request, " ")
		router.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(method, path, nil))
		if got := strings.Join(keys, ", "); got != want {
			t.Errorf("%s has the keys %q, want %q", request, got, want)
		}
	}

	keys = nil
	router.Pre(limit)
	router.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/users/1", nil))
	if len(keys) == 0 || keys[0] != "unmatched" {
		t.Errorf("before the router, a request has the keys %q, want unmatched first", keys)
	}
}
