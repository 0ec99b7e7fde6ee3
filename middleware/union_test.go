package middleware_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/middleware"
)

func TestAllVariantsChargeASharedParentOnce(t *testing.T) {
	limits := []jatah.Limit{
		{Name: "site", Rate: jatah.PerDay(9)},
		{Name: "auth", Rate: jatah.PerDay(100), Parent: "site"},
		{Name: "login", Rate: jatah.PerDay(100), Parent: "auth"},
		{Name: "rest", Rate: jatah.PerDay(100), Parent: "site"},
	}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		key := []middleware.KeyPart{middleware.ByHeader("X-Key")}
		e := mustNew(t, node, middleware.Config{Rules: []middleware.Rule{
			{When: []middleware.Condition{middleware.Path("/login")}, Limits: []middleware.RuleLimit{
				{Limit: "login", Key: key, Cost: middleware.Fixed(3), Counts: middleware.Failures()},
			}},
			{When: []middleware.Condition{middleware.Path("/twice")}, Limits: []middleware.RuleLimit{
				{Limit: "rest", Key: key}, {Limit: "rest", Key: key},
			}},
			{Limits: []middleware.RuleLimit{{Limit: "rest", Key: key}}},
		}})
		h := e.Middleware(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusUnauthorized)
		}))
		for _, step := range []struct {
			request    string
			status     int
			site, auth float64 // tokens left
		}{
			{"GET /LOGIN|X-Key: a", 401, 6, 97},
			{"GET /|X-Key: a|X-Key: b", 401, 5, 97},
			{"GET /TWICE|X-Key: a", 401, 3, 97},
			{"GET /LOGIN|X-Key: a|X-Key: b", 401, 0, 94}, // the last tokens suffice
			{"GET /LOGIN|X-Key: a", 429, 0, 94},
		} {
			status := serve(h, parseRequest(step.request))
			site, auth := left(t, node, "site", "site"), left(t, node, "auth", "auth")
			if status != step.status || site != step.site || auth != step.auth {
				t.Errorf("%+v: status %d, site has %v, auth has %v", step, status, site, auth)
			}
		}
	})
}

func TestAllVariantsRefundASharedParentOnce(t *testing.T) {
	limits := []jatah.Limit{
		{Name: "site", Rate: jatah.PerDay(10)}, {Name: "api", Rate: jatah.PerDay(100), Parent: "site"},
	}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		e := mustNew(t, node, oneLimit(func(u *middleware.RuleLimit) {
			u.Key, u.Counts = []middleware.KeyPart{middleware.ByHeader("X-Key")}, middleware.Failures()
		}))
		for _, status := range []int{401, 401, 200} {
			v := e.Decide(t.Context(), e.RequestOf(parseRequest("GET /|X-Key: a|X-Key: b")))
			v.Settle(t.Context(), middleware.Outcome{Status: status})
		}
		if n := left(t, node, "site", "site"); n != 8 {
			t.Errorf("the parent has %v, want 8", n)
		}
	})
}

func TestAUseIsPricedOnceForAllVariants(t *testing.T) {
	inBubble(t, perDay(1000, "api"), func(t *testing.T, node *jatah.Node) {
		calls := 0
		e := mustNew(t, node, oneLimit(func(u *middleware.RuleLimit) {
			u.Key = []middleware.KeyPart{middleware.ByRoute}
			u.Cost = func(*middleware.Request) (int64, error) { calls++; return 1, nil }
		}))
		if v := decide(t, e, parseRequest("GET //h/a%5Cb;c/d")); len(v.Takes) != 8 || calls != 1 {
			t.Errorf("%d keys, priced %d times, want 8 and 1", len(v.Takes), calls)
		}
	})
}

func TestALongPathHasFewVariants(t *testing.T) {
	inBubble(t, perDay(1000, "login", "rest"), func(t *testing.T, node *jatah.Node) {
		e := mustNew(
			t,
			node,
			middleware.Config{Rules: []middleware.Rule{ruleFor("login", middleware.Path("/login")), ruleFor("rest")}},
		)
		long := strings.Repeat("/a", 3000)
		charges(t, e, limitName, map[string]string{
			"GET /a%5Cb;c" + long: "400", "GET /a;c" + long + long: "rest", "GET /a%5Cb;c?" + long: "rest",
		})
	})
}

func TestAPathIsNotReadForALimitWithoutCosts(t *testing.T) {
	inBubble(t, perDay(1000, "api"), func(t *testing.T, node *jatah.Node) {
		odd := "GET //h/a%5Cb;c" + strings.Repeat("/a", 3000)
		charges(t, keyedBy(t, node, middleware.ByIP), costText, map[string]string{odd: "1"})
	})
}

func TestAnInnerRuleSetDoesNotHideTheNameThatWasCounted(t *testing.T) {
	inBubble(t, perDay(1000, "api"), func(t *testing.T, node *jatah.Node) {
		user, shop := middleware.Body("user"), middleware.Query("shop")
		var got string
		var h http.Handler = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			got = user.Value(r.Context()) + " at " + shop.Value(r.Context())
		})
		for _, part := range []middleware.KeyPart{middleware.ByIP, shop.Key(), user.Key()} {
			h = keyedBy(t, node, part).Middleware(h)
		}
		if serve(h, parseRequest("POST /?shop=one|"+asForm+"||user=ada")); got != "ada at one" {
			t.Errorf("the handler gets %q", got)
		}
	})
}
