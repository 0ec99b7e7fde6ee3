package middleware_test

import (
	"cmp"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/middleware"
)

func TestABlockDeniesUntilItIsRemoved(t *testing.T) {
	limits := []jatah.Limit{
		{Name: "api", Rate: jatah.PerMinute(100)},
		{Name: "other", Rate: jatah.PerMinute(100)},
		{Name: "flight", Algorithm: jatah.Concurrency, Max: 1},
	}
	for name, c := range map[string]struct {
		ruleLimits []string // the last one has the block
		lasts      time.Duration
		retryAfter string
	}{
		"for an hour":          {[]string{"api"}, time.Hour, "3600"},
		"without an end":       {[]string{"api"}, 0, ""},
		"beside others":        {[]string{"flight", "other", "api"}, time.Hour, "3600"},
		"permits":              {[]string{"flight"}, time.Hour, "3600"},
		"permits, with no end": {[]string{"flight"}, 0, ""},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
				limit := c.ruleLimits[len(c.ruleLimits)-1]
				rule := middleware.Rule{Ban: &middleware.Ban{Limit: limit, After: 1, Base: time.Minute},
					SoftLimit: 0.5}
				for _, use := range c.ruleLimits {
					rule.Limits = append(rule.Limits,
						middleware.RuleLimit{Limit: use, Key: []middleware.KeyPart{middleware.Constant("k")}})
				}
				e := mustNew(t, node, middleware.Config{Rules: []middleware.Rule{rule}, FailOpen: true})
				h := e.Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
				block := jatah.Override{Key: "k", Block: true, Note: "secret"}
				if c.lasts > 0 {
					block.Until = time.Now().Add(c.lasts)
				}
				if err := node.SetOverride(t.Context(), limit, block); err != nil {
					t.Fatal(err)
				}
				for range 3 {
					w := httptest.NewRecorder()
					h.ServeHTTP(w, request("GET", "/", someone))
					wantBlocked(t, w, c.retryAfter)
					if reset := w.Header().Get("X-RateLimit-Reset"); limit == "api" && reset != c.retryAfter {
						t.Errorf("the reset is %q, want %q", reset, c.retryAfter) // permits never have one
					}
				}
				if err := node.RemoveOverride(t.Context(), limit, block); err != nil {
					t.Fatal(err)
				}
				if status := serve(h, request("GET", "/", someone)); status != http.StatusOK {
					t.Errorf("status %d after the block was removed", status)
				}
			})
		})
	}
}

func TestFailOpenDoesNotAdmitABlockedKey(t *testing.T) {
	limits := []jatah.Limit{{Name: "api", Rate: jatah.PerMinute(100)}, {Name: "other", Rate: jatah.PerMinute(100)}}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		key := []middleware.KeyPart{middleware.Constant("k")}
		e := mustNew(t, node, middleware.Config{FailOpen: true, Rules: []middleware.Rule{
			{Limits: []middleware.RuleLimit{{Limit: "other", Key: key}, {Limit: "api", Key: key}}}}})
		testnode.Remove(node, "other") // it comes back with permits, so each take of it fails
		if _, err := testnode.Define(node, jatah.Limit{Name: "other", Algorithm: jatah.Concurrency, Max: 1}); err != nil {
			t.Fatal(err)
		}
		if err := node.SetOverride(t.Context(), "api", jatah.Override{Key: "k", Block: true}); err != nil {
			t.Fatal(err)
		}
		w := httptest.NewRecorder()
		e.Middleware(http.NotFoundHandler()).ServeHTTP(w, request("GET", "/", someone))
		wantBlocked(t, w, "")
	})
}

func wantBlocked(t *testing.T, w *httptest.ResponseRecorder, retryAfter string) {
	t.Helper()
	var body struct {
		Blocked bool
		WaitMS  *int64 `json:"retry_after_ms"`
	}
	if err := json.Unmarshal(w.Body.Bytes(), &body); err != nil {
		t.Fatal(err)
	}
	hasEnd, showsNote := body.WaitMS != nil, strings.Contains(w.Body.String(), "secret")
	if w.Code != http.StatusTooManyRequests || !body.Blocked || hasEnd != (retryAfter != "") || showsNote {
		t.Errorf("%d %s", w.Code, w.Body)
	}
	for name, want := range map[string]string{"Retry-After": retryAfter,
		"X-RateLimit-Remaining": "0", "Jatah-Blocked": "true", "Jatah-Soft": ""} {
		if got := w.Header().Get(name); got != want {
			t.Errorf("%s is %q, want %s", name, got, cmp.Or(want, "none"))
		}
	}
}
