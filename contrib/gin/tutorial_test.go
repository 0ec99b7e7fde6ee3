package jatahgin_test

import (
	"context"
	"maps"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/gin-gonic/gin"

	"github.com/jatah-io/jatah"
	jatahgin "github.com/jatah-io/jatah/contrib/gin"
	"github.com/jatah-io/jatah/middleware"
)

// This file has the gin service of docs/start/embed.md.

type accountKey struct{}

func routes(node *jatah.Node, rules *middleware.RuleSet) http.Handler {
	router := gin.New()
	router.Use(gin.Recovery(), signIn, jatahgin.Middleware(rules))
	router.GET("/", func(c *gin.Context) { c.String(http.StatusOK, "hello\n") })
	router.GET("/healthz", func(*gin.Context) {})
	router.GET("/readyz", func(c *gin.Context) {
		if err := node.Ready(); err != nil {
			c.String(http.StatusServiceUnavailable, "%v", err)
		}
	})
	return router
}

// signIn stands for your authentication.
func signIn(c *gin.Context) {
	if c.GetHeader("Authorization") == "Bearer key-of-ada" {
		// Change the request in place: the server would not remove the temporary files of an upload to a copy.
		*c.Request = *c.Request.WithContext(context.WithValue(c.Request.Context(), accountKey{}, "ada"))
	}
}

func TestTheTutorialCountsByAccountOrAddressAndExemptsProbes(t *testing.T) {
	node := start(t)
	users := node.MustDefine(jatah.Limit{Name: "users", Rate: jatah.PerHour(100)})
	visitors := node.MustDefine(jatah.Limit{Name: "visitors", Rate: jatah.PerHour(10)})
	rules, err := middleware.New(node, middleware.Config{
		Account: func(q *middleware.Request) string {
			name, _ := q.Context().Value(accountKey{}).(string)
			return name
		},
		Rules: []middleware.Rule{
			{Name: "probes", When: middleware.Path("/healthz", "/readyz"), Exempt: true},
			{Name: "users", Limits: []middleware.RuleLimit{{Limiter: users, Key: middleware.ByAccount}}},
			{Name: "visitors", Limits: []middleware.RuleLimit{{Limiter: visitors, Key: middleware.ByIP}}},
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	gin.SetMode(gin.ReleaseMode)
	handler := routes(node, rules)

	type caller struct{ path, token string }
	want := map[caller]int{
		{"/", "invented"}:   10,
		{"/", "key-of-ada"}: 100,
		{"/healthz", ""}:    110,
		{"/readyz", ""}:     110,
	}
	served := map[caller]int{}
	for range 110 {
		for c := range want {
			w, r := httptest.NewRecorder(), httptest.NewRequest("GET", c.path, nil)
			r.Header.Set("Authorization", "Bearer "+c.token)
			handler.ServeHTTP(w, r)
			if w.Code == http.StatusOK {
				served[c]++
			}
		}
	}
	if !maps.Equal(served, want) {
		t.Errorf("served %v, want %v", served, want)
	}
}
