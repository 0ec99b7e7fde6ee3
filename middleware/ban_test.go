package middleware_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/middleware"
)

func TestAKeyThatGoesOnIsBanned(t *testing.T) {
	limits := []jatah.Limit{{Name: "api", Rate: jatah.PerSecond(1)}, {Name: "all", Rate: jatah.PerHour(1000)}}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		e := mustNew(t, node, middleware.Config{Rules: []middleware.Rule{
			{Name: "r", Ban: &middleware.Ban{After: 3, Base: 10 * time.Second, Max: 30 * time.Second,
				Forget: time.Minute}, Limits: []middleware.RuleLimit{
				{
					Limit: "api",
					Key:   []middleware.KeyPart{middleware.ByIP},
				},
				{Limit: "all", Key: []middleware.KeyPart{middleware.Constant("all")}},
			}},
		}})
		ask := func() *middleware.Verdict { return decide(t, e, request("GET", "/", someone)) }
		for i := range 4 {
			if v := ask(); v.OK != (i == 0) || v.Banned != (i == 3) {
				t.Fatalf("request %d: OK %v, banned %v", i, v.OK, v.Banned)
			} else if v.Banned && v.RetryAfter != 10*time.Second {
				t.Errorf("the ban is told as %v", v.RetryAfter)
			}
		}
		time.Sleep(4 * time.Second)
		before := left(t, node, "all", "all")
		for range 20 {
			v := ask()
			if v.OK || !v.Banned || v.RetryAfter != 6*time.Second || len(v.Violated) != 1 ||
				v.Violated[0] != "api" || v.Err != nil {
				t.Fatalf("in the ban: %+v", v)
			}
			if d := v.Takes[0].Decision; d.OK || d.RetryAfter != 6*time.Second || v.Takes[0].Limit().Name != "api" {
				t.Fatalf("in the ban the decision is %+v", d)
			}
		}
		if v := decide(t, e, request("GET", "/", "203.0.113.8:1")); !v.OK {
			t.Error("another address is banned too")
		}
		if got := left(t, node, "all", "all"); got != before-1 {
			t.Errorf("a ban takes: %v tokens were left, now %v", before, got)
		}
		if got := e.Bans("", 10); len(got) != 1 || got[0].Key != "203.0.113.7" || got[0].Rule != "r" ||
			got[0].Level != 1 || got[0].Until != time.Now().Add(6*time.Second).Round(0) {
			t.Errorf("the bans are %+v", got)
		}
		time.Sleep(6 * time.Second) // 20 requests in it did not make it longer
		for i := range 4 {
			if v := ask(); v.OK != (i == 0) || i == 3 && v.RetryAfter != 20*time.Second {
				t.Fatalf("after the ban, request %d: %+v", i, v)
			}
		}
		if e.Unban("r", "203.0.113.8") || e.Unban("x", "203.0.113.7") || !e.Unban("r", "203.0.113.7") ||
			e.Unban("r", "203.0.113.7") {
			t.Error("lifted what is not there, or did not lift what is")
		}
		time.Sleep(time.Second)
		if v := ask(); !v.OK || len(e.Bans("", 0)) != 0 {
			t.Errorf("after it was lifted: %+v, %+v", v, e.Bans("", 0))
		}
	})
}

// The limit may ask for a longer wait than the ban, or say that none helps.
func TestTheLongerWaitIsTold(t *testing.T) {
	limits := []jatah.Limit{{Name: "slow", Rate: jatah.PerHour(1)}, {Name: "never", Rate: jatah.PerHour(0)}}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		for limit, want := range map[string]time.Duration{"slow": time.Hour, "never": jatah.Never} {
			e := mustNew(t, node, middleware.Config{Rules: []middleware.Rule{{
				Ban: &middleware.Ban{After: 1, Base: time.Minute}, Limits: []middleware.RuleLimit{
					{Limit: limit, Key: []middleware.KeyPart{middleware.ByIP}},
				},
			}}})
			if limit == "slow" {
				decide(t, e, request("GET", "/", someone))
			}
			if v := decide(t, e, request("GET", "/", someone)); v.OK || !v.Banned || v.RetryAfter != want {
				t.Errorf("%s: %+v", limit, v)
			}
			time.Sleep(20 * time.Second)
			// During a ban the limit's last wait still applies. A wait of Never applied only to that one request.
			if want -= 20 * time.Second; limit == "never" {
				want = 40 * time.Second
			}
			if v := decide(t, e, request("GET", "/", someone)); v.OK || !v.Banned || v.RetryAfter != want {
				t.Errorf("%s, in the ban: %+v", limit, v)
			}
		}
	})
}

// Only denials by the ban's limit count. Unavailable requests do not.
func TestWhatMakesABan(t *testing.T) {
	limits := []jatah.Limit{
		{Name: "mine", Rate: jatah.PerHour(2)}, {Name: "all", Rate: jatah.PerHour(1)},
		{Name: "open", Algorithm: jatah.Concurrency, Max: 1},
		{Name: "dry", Rate: jatah.PerHour(1), DryRun: true},
	}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		mine, all := middleware.RuleLimit{Limit: "mine", Key: []middleware.KeyPart{middleware.ByIP}}, middleware.RuleLimit{
			Limit: "all", Key: []middleware.KeyPart{middleware.Constant("all")},
		}
		open, dry := middleware.RuleLimit{Limit: "open", Key: []middleware.KeyPart{middleware.ByIP}}, middleware.RuleLimit{
			Limit: "dry", Key: []middleware.KeyPart{middleware.ByIP},
		}
		bad := mine
		bad.Cost = middleware.Query("rows").Per(1, middleware.Bounds{})
		rules := []middleware.Rule{
			{Name: "other", Ban: &middleware.Ban{After: 1}, Limits: []middleware.RuleLimit{mine, all}},
			{Name: "that", Ban: &middleware.Ban{After: 1, Limit: "all"}, Limits: []middleware.RuleLimit{mine, all}},
			{Name: "open", Ban: &middleware.Ban{After: 1}, Limits: []middleware.RuleLimit{open}},
			{Name: "dry", Ban: &middleware.Ban{After: 1}, Limits: []middleware.RuleLimit{dry}},
			{Name: "bad", Ban: &middleware.Ban{After: 1}, Limits: []middleware.RuleLimit{bad}},
			{Name: "dry rule", Ban: &middleware.Ban{After: 1}, DryRun: true, Limits: []middleware.RuleLimit{all}},
		}
		for i := range rules {
			rules[i].When = []middleware.Condition{middleware.HeaderIs("Rule", rules[i].Name)}
		}
		e := mustNew(t, node, middleware.Config{Rules: rules})
		ask := func(rule, query string) *middleware.Verdict {
			return e.Decide(t.Context(), e.RequestOf(request("GET", "/"+query, someone, "Rule", rule)))
		}
		if v := ask("other", ""); !v.OK {
			t.Fatal("the first request is denied")
		}
		for range 3 {
			if v := ask("other", ""); v.OK || v.Banned || len(e.Bans("other", 0)) > 0 {
				t.Errorf("denied by another limit: %+v", v)
			}
		}
		if v := ask("that", ""); v.OK || !v.Banned || e.Bans("that", 0)[0].Key != "all" {
			t.Errorf("denied by that limit: %+v", v)
		}
		first := ask("open", "")
		if v := ask("open", ""); !first.OK || v.OK || !v.Banned {
			t.Errorf("denied by a limit of permits: %+v", v)
		}
		first.Settle(t.Context(), middleware.Outcome{})
		if ask("dry", ""); !ask("dry", "").OK || len(e.Bans("dry", 0)) > 0 {
			t.Error("a limit in dry run bans")
		}
		for range 2 {
			if v := ask("bad", "?rows=x"); v.Banned || !errors.Is(v.Err, middleware.ErrRequest) {
				t.Errorf("a bad request: %+v", v)
			}
		}
		for range 2 {
			if v := ask("dry rule", ""); !v.OK || !v.Banned || !v.WouldDeny {
				t.Errorf("a rule in dry run: %+v", v)
			}
		}
	})
}

// A banned client gets a normal denial.
func TestABanOverHTTP(t *testing.T) {
	inBubble(t, []jatah.Limit{{Name: "api", Rate: jatah.PerSecond(1)}}, func(t *testing.T, node *jatah.Node) {
		e := mustNew(t, node, middleware.Config{Rules: []middleware.Rule{{
			Ban: &middleware.Ban{After: 1, Base: 40 * time.Second}, Limits: []middleware.RuleLimit{
				{Limit: "api", Key: []middleware.KeyPart{middleware.ByIP}},
			},
		}}})
		served := e.Middleware(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		get := func() *httptest.ResponseRecorder {
			w := httptest.NewRecorder()
			served.ServeHTTP(w, request("GET", "/", someone))
			return w
		}
		get()
		get()
		time.Sleep(10 * time.Second)
		w := get()
		if h := w.Header(); w.Code != 429 || h.Get("Retry-After") != "30" || h.Get("RateLimit") != `"api";r=0;t=30` ||
			!strings.Contains(w.Body.String(), `"violated":["api"],"retry_after_ms":30000`) {
			t.Errorf("%d %v %s", w.Code, w.Header(), w.Body)
		}
	})
}

func TestInvalidBansAreRejected(t *testing.T) {
	inBubble(t, []jatah.Limit{{Name: "api", Rate: jatah.PerSecond(1)}}, func(t *testing.T, node *jatah.Node) {
		ruleLimits := []middleware.RuleLimit{{Limit: "api", Key: []middleware.KeyPart{middleware.ByIP}}}
		for want, p := range map[string]middleware.Ban{
			"does not use":        {Limit: "other"},
			"negative value":      {After: -1},
			"negative value: ":    {Forget: -1},
			"longer than its Max": {Base: time.Hour, Max: time.Minute},
		} {
			_, err := middleware.New(node, middleware.Config{Rules: []middleware.Rule{{Limits: ruleLimits, Ban: &p}}})
			if !errors.Is(err, middleware.ErrConfig) || !strings.Contains(err.Error(), strings.TrimSuffix(want, ": ")) {
				t.Errorf("%+v: %v", p, err)
			}
		}
		if _, err := middleware.New(
			node,
			middleware.Config{Rules: []middleware.Rule{{Ban: &middleware.Ban{}}}},
		); !errors.Is(
			err,
			middleware.ErrConfig,
		) {
			t.Errorf("a rule that exempts: %v", err)
		}
	})
}

// A reload does not end a ban.
func TestBansSurviveAReload(t *testing.T) {
	inBubble(t, []jatah.Limit{{Name: "api", Rate: jatah.PerSecond(1)}}, func(t *testing.T, node *jatah.Node) {
		cfg := oneLimit(func(*middleware.RuleLimit) {})
		cfg.Rules[0].Ban = &middleware.Ban{After: 1, Base: time.Minute}
		old := mustNew(t, node, cfg)
		decide(t, old, request("GET", "/", someone))
		decide(t, old, request("GET", "/", someone))
		time.Sleep(20 * time.Second)
		cfg.Before = old
		cfg.Rules[0].Ban = &middleware.Ban{After: 1, Base: time.Second, Max: time.Second}
		e := mustNew(t, node, cfg)
		if v := decide(t, e, request("GET", "/", someone)); v.OK || v.RetryAfter != 40*time.Second {
			t.Errorf("after a reload: %+v", v)
		}
		time.Sleep(40 * time.Second)
		decide(t, e, request("GET", "/", someone))
		if v := decide(t, e, request("GET", "/", someone)); v.OK || v.RetryAfter != time.Second {
			t.Errorf("a ban by the new rule: %+v", v)
		}
	})
}
