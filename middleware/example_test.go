package middleware_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/middleware"
)

// Anonymous visitors get three requests a day for each address.
func ExampleRuleSet_Middleware() {
	node, err := jatah.Start(context.Background(), jatah.Config{
		Limits: []jatah.Limit{{Name: "visitors", Rate: jatah.PerDay(3)}},
	})
	if err != nil {
		panic(err)
	}
	defer node.Close()
	e, err := middleware.New(node, middleware.Config{Rules: []middleware.Rule{{
		When:   []middleware.Condition{middleware.Anonymous()},
		Limits: []middleware.RuleLimit{{Limit: "visitors", Key: []middleware.KeyPart{middleware.ByIP}}},
	}}})
	if err != nil {
		panic(err)
	}
	site := e.Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, "hello\n")
	}))

	for range 4 {
		w := httptest.NewRecorder()
		site.ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
		fmt.Printf("%d: %s left, Retry-After %q\n",
			w.Code, w.Header().Get("X-RateLimit-Remaining"), w.Header().Get("Retry-After"))
	}
	// Output:
	// 200: 2 left, Retry-After ""
	// 200: 1 left, Retry-After ""
	// 200: 0 left, Retry-After ""
	// 429: 0 left, Retry-After "28800"
}
