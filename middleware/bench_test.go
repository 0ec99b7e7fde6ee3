package middleware_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/middleware"
)

// reply is a ResponseWriter that keeps only its header map.
type reply struct {
	head   http.Header
	status int
}

func (r *reply) Header() http.Header         { return r.head }
func (r *reply) WriteHeader(status int)      { r.status = status }
func (r *reply) Write(b []byte) (int, error) { return len(b), nil }

// measured are the handlers of BenchmarkMiddleware, each with the status that it answers.
func measured(tb testing.TB) (all []struct {
	name   string
	status int
	h      http.Handler
}) {
	node := testnode.Start(tb, jatah.Config{})
	for _, l := range []jatah.Limit{
		{Name: "coarse", Rate: jatah.PerSecond(1e9)}, {Name: "fine", Rate: jatah.PerSecond(1e9)},
		{Name: "child", Rate: jatah.PerSecond(1e9), Parent: "coarse"},
		{Name: "none", Rate: jatah.Per(1, 365*24*60*60e9)}, {Name: "flight", Algorithm: jatah.Concurrency, Max: 100},
	} {
		if _, err := testnode.Define(node, l); err != nil {
			tb.Fatal(err)
		}
	}
	bare := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusOK) })
	add := func(name string, status int, h http.Handler) {
		all = append(all, struct {
			name   string
			status int
			h      http.Handler
		}{name, status, h})
	}
	limited := func(name string, status int, ruleLimits ...middleware.RuleLimit) {
		for i := range ruleLimits {
			ruleLimits[i].Key = []middleware.KeyPart{middleware.ByIP}
		}
		e, err := middleware.New(node, middleware.Config{Rules: []middleware.Rule{{Limits: ruleLimits}}})
		if err != nil {
			tb.Fatal(err)
		}
		add(name, status, e.Middleware(bare))
	}
	add("bare", 200, bare)
	limited("admit", 200, middleware.RuleLimit{Limit: "coarse"})
	limited("deny", 429, middleware.RuleLimit{Limit: "none"})
	limited("two-limits", 200, middleware.RuleLimit{Limit: "coarse"}, middleware.RuleLimit{Limit: "fine"})
	limited("two-limits-deny", 429, middleware.RuleLimit{Limit: "coarse"}, middleware.RuleLimit{Limit: "none"})
	limited("parent", 200, middleware.RuleLimit{Limit: "child"})
	limited("permit", 200, middleware.RuleLimit{Limit: "flight"})
	limited("observed", 200, middleware.RuleLimit{Limit: "coarse", Counts: func(int) bool { return true }})
	return all
}

func newGet() (*reply, *http.Request) {
	r := httptest.NewRequest("GET", "/some/path", nil)
	r.RemoteAddr = "203.0.113.7:4711"
	return &reply{head: http.Header{}}, r
}

// BenchmarkMiddleware compares the middleware with an empty handler.
func BenchmarkMiddleware(b *testing.B) {
	for _, m := range measured(b) {
		b.Run(m.name, func(b *testing.B) {
			w, r := newGet()
			m.h.ServeHTTP(w, r) // uses up the limit of those that are to be denied
			b.ReportAllocs()
			for b.Loop() {
				clear(w.head)
				m.h.ServeHTTP(w, r)
			}
			if w.status != m.status {
				b.Fatalf("status %d, want %d", w.status, m.status)
			}
		})
	}
}
