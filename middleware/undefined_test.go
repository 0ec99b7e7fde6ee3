package middleware_test

import (
	"log/slog"
	"net/http"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/middleware"
)

// A node that starts in an outage does not know the published limits yet. That must not keep its service from starting.
func TestARuleWaitsForTheDefinitionOfItsLimit(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, node *jatah.Node) {
		var log testlog.Log
		api, _ := node.Lookup("api")
		rules, err := middleware.New(node, middleware.Config{Logger: log.Logger(), Rules: []middleware.Rule{
			{Limits: []middleware.RuleLimit{{Limiter: api, Key: middleware.ByIP}}},
		}})
		if err != nil {
			t.Fatal(err)
		}
		expect.Equal(t, "warnings", log.Count(slog.LevelWarn, "limit=api"), 1)
		get := func() int { return serve(rules.Middleware(hello), request("GET", "/", someone)) }
		expect.Equal(t, "status without a definition", get(), http.StatusServiceUnavailable)
		node.MustDefine(jatah.Limit{Name: "api", Rate: jatah.PerDay(1)})
		expect.Equal(t, "statuses with it", []int{get(), get()}, []int{http.StatusOK, http.StatusTooManyRequests})
	})
}
