package middleware_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/middleware"
)

func quiet() *slog.Logger { return slog.New(slog.NewTextHandler(io.Discard, nil)) }

// inBubble runs f in virtual time with a node that is alone and has these limits.
func inBubble(t *testing.T, limits []jatah.Limit, f func(t *testing.T, node *jatah.Node)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		node := testnode.Start(t, jatah.Config{}, limits...)
		f(t, node)
	})
}

func mustNew(t *testing.T, node *jatah.Node, cfg middleware.Config) *middleware.RuleSet {
	t.Helper()
	if cfg.Logger == nil {
		cfg.Logger = quiet()
	}
	e, err := middleware.New(node, cfg)
	if err != nil {
		t.Fatal(err)
	}
	return e
}

// request makes a request from an address; headers are pairs of name and value.
func request(method, target, from string, headers ...string) *http.Request {
	r := httptest.NewRequest(method, target, nil)
	r.RemoteAddr = from
	for i := 0; i < len(headers); i += 2 {
		r.Header.Add(headers[i], headers[i+1])
	}
	return r
}

// decide decides and settles at once.
func decide(t *testing.T, e *middleware.RuleSet, r *http.Request) *middleware.Verdict {
	t.Helper()
	v := e.Decide(t.Context(), e.RequestOf(r))
	if v.OK {
		v.Settle(t.Context(), middleware.Outcome{Status: 200})
	}
	return v
}

const someone = "203.0.113.7:4711"

// byHeader trusts a header, as a test may.
var byHeader = middleware.SourceFunc(func(q *middleware.Request) string { return q.Header.Get("Test-Account") })

func TestTheFirstRuleThatIsForARequestDecides(t *testing.T) {
	limits := []jatah.Limit{
		{Name: "login", Rate: jatah.PerMinute(5)},
		{Name: "account", Rate: jatah.PerMinute(5)},
		{Name: "anonymous", Rate: jatah.PerMinute(5)},
	}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		e := mustNew(t, node, middleware.Config{Account: byHeader, Rules: []middleware.Rule{
			{Name: "health", When: []middleware.Condition{middleware.Path("/healthz")}},
			{Name: "login", When: []middleware.Condition{middleware.Method("POST"), middleware.Path("/login")},
				Limits: []middleware.RuleLimit{{Limit: "login", Key: []middleware.KeyPart{middleware.ByIP}}}},
			// This rule applies only to requests with the header.
			{
				Name:   "key",
				Limits: []middleware.RuleLimit{{Limit: "account", Key: []middleware.KeyPart{middleware.ByHeader("X-Api-Key")}}},
			},
			{Limits: []middleware.RuleLimit{{Limit: "account", Key: []middleware.KeyPart{middleware.ByAccount}}}},
			{Limits: []middleware.RuleLimit{{Limit: "anonymous", Key: []middleware.KeyPart{middleware.ByIP}}},
				When: []middleware.Condition{middleware.Anonymous(), middleware.Not(middleware.Path("/open/*"))}},
		}})
		for _, c := range []struct {
			r         *http.Request
			rule, key string
		}{
			{request("GET", "/healthz", someone), "health", ""},
			{request("POST", "/login", someone, "Test-Account", "bob"), "login", "203.0.113.7"},
			{request("GET", "/login", someone, "Test-Account", "bob"), "rule-4", "bob"},
			{request("GET", "/", someone, "Test-Account", "bob", "X-Api-Key", "k1"), "key", "claimed:k1"},
			{request("GET", "/", someone), "rule-5", "203.0.113.7"},
			{request("GET", "/", "[2001:db8:1:2:3::4]:80"), "rule-5", "2001:db8:1:2::/64"},
			{request("GET", "/open/x", someone), "", ""},
		} {
			v := decide(t, e, c.r)
			key := ""
			if len(v.Takes) > 0 {
				key = v.Takes[0].Key
			}
			if !v.OK || v.Rule != c.rule || key != c.key {
				t.Errorf("%s %s: OK %v by rule %q with key %q, want rule %q with key %q",
					c.r.Method, c.r.URL, v.OK, v.Rule, key, c.rule, c.key)
			}
		}
		if s := e.Stats(); s[4].Admitted != 2 || s[0].Admitted != 1 || s[4].Denied != 0 {
			t.Errorf("the counters are %+v", s)
		}
	})
}

// An office of 35 people has one address and one account at 8 % of its quota. Requests of the account do not count
// against the address.
func TestAnOfficeBehindOneAddressIsCountedByItsAccount(t *testing.T) {
	limits := []jatah.Limit{
		{Name: "address", Rate: jatah.PerMinute(60), Burst: 20},
		{Name: "account", Rate: jatah.PerMinute(10_000), Burst: 10_000},
	}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		e := mustNew(t, node, middleware.Config{Account: byHeader, Rules: []middleware.Rule{
			{Name: "known", When: []middleware.Condition{middleware.Authenticated()},
				Limits: []middleware.RuleLimit{{Limit: "account", Key: []middleware.KeyPart{middleware.ByAccount}}}},
			{Name: "unknown", Limits: []middleware.RuleLimit{{Limit: "address", Key: []middleware.KeyPart{middleware.ByIP}}}},
		}})
		denied := 0
		for range 200 { // somebody in the office who is not signed in uses up what the address has
			if !decide(t, e, request("GET", "/", someone)).OK {
				denied++
			}
		}
		if denied != 180 {
			t.Errorf("%d of 200 anonymous requests were denied, want 180", denied)
		}
		for range 800 { // 8 % of the quota
			if v := decide(t, e, request("GET", "/", someone, "Test-Account", "office")); !v.OK {
				t.Fatalf("the account was denied by %v", v.Violated)
			}
		}
	})
}

func TestAllLimitsOfARuleAreChargedOrNone(t *testing.T) {
	limits := []jatah.Limit{
		{Name: "coarse", Rate: jatah.PerMinute(100)},
		{Name: "fine", Rate: jatah.PerMinute(3)},
	}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		e := mustNew(t, node, middleware.Config{Account: byHeader, Rules: []middleware.Rule{{
			Limits: []middleware.RuleLimit{{Limit: "coarse", Key: []middleware.KeyPart{middleware.ByIP}}, {
				Limit: "fine", Key: []middleware.KeyPart{middleware.ByAccount, middleware.Constant("x")},
			}},
		}}})
		var last *middleware.Verdict
		for i := range 10 {
			last = decide(t, e, request("GET", "/", someone, "Test-Account", "bob"))
			if last.OK != (i < 3) {
				t.Fatalf("request %d: OK %v", i, last.OK)
			}
		}
		if len(last.Violated) != 1 || last.Violated[0] != "fine" || last.RetryAfter != 20*time.Second {
			t.Errorf("denied by %v for %v, want fine for 20s", last.Violated, last.RetryAfter)
		}
		coarse, _ := node.Lookup("coarse")
		if st, err := coarse.Peek(t.Context(), "203.0.113.7"); err != nil || st.Remaining != 97 {
			t.Errorf("coarse has %d left (%v), want 97: the denied must not have paid", st.Remaining, err)
		}
	})
}

func TestDryRunDeniesNothing(t *testing.T) {
	limits := []jatah.Limit{
		{Name: "api", Rate: jatah.PerMinute(3)}, {Name: "flight", Algorithm: jatah.Concurrency, Max: 1},
	}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		e := mustNew(t, node, middleware.Config{Rules: []middleware.Rule{{DryRun: true,
			Limits: []middleware.RuleLimit{
				{
					Limit: "flight",
					Key:   []middleware.KeyPart{middleware.Constant("all")},
				},
				{Limit: "api", Key: []middleware.KeyPart{middleware.ByIP}},
			}}}})
		would := 0
		for range 10 {
			v := decide(t, e, request("GET", "/", someone))
			if !v.OK {
				t.Fatal("denied in dry run")
			}
			if v.WouldDeny {
				would++
			}
		}
		if s := e.Stats()[0]; would != 7 || s.WouldDeny != 7 || s.Admitted != 10 || s.Denied != 0 {
			t.Errorf("%d would have been denied, counters %+v, want 7", would, s)
		}
		if n := held(t, node, "flight", "all"); n != 0 {
			t.Errorf("%d permits are held", n)
		}
	})
}

// held is how many permits of a key are held.
func held(t *testing.T, node *jatah.Node, limit, key string) int64 {
	t.Helper()
	l, _ := node.Lookup(limit)
	st, err := l.Peek(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}
	return st.Held
}

func TestWhatCannotBeDecided(t *testing.T) {
	limits := []jatah.Limit{{Name: "api", Rate: jatah.PerMinute(3)}}
	rules := []middleware.Rule{{Limits: []middleware.RuleLimit{
		{Limit: "api", Key: []middleware.KeyPart{middleware.ByIP}},
	}}}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		closed := mustNew(t, node, middleware.Config{Rules: rules})
		open := mustNew(t, node, middleware.Config{Rules: rules, FailOpen: true})
		testnode.Remove(node, "api")
		if v := decide(t, closed, request("GET", "/", someone)); v.OK || !errors.Is(v.Err, jatah.ErrUnknownLimit) {
			t.Errorf("OK %v, %v", v.OK, v.Err)
		}
		if v := decide(t, open, request("GET", "/", someone)); !v.OK || !errors.Is(v.Err, jatah.ErrUnknownLimit) {
			t.Errorf("fail open: OK %v, %v", v.OK, v.Err)
		}
		if _, err := testnode.Define(node, limits[0]); err != nil {
			t.Fatal(err)
		}
		if v := decide(t, closed, request("GET", "/", someone)); !v.OK || v.Err != nil {
			t.Errorf("after the limit came back: OK %v, %v", v.OK, v.Err)
		}
		if s := closed.Stats()[0]; s.Unavailable != 1 || s.Admitted != 1 || s.Denied != 0 {
			t.Errorf("counters %+v", s)
		}
	})
}

func TestACostThatCannotBeReadIsABadRequest(t *testing.T) {
	limits := []jatah.Limit{{Name: "api", Rate: jatah.PerMinute(3)}}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		for _, cost := range []middleware.Cost{
			middleware.CostFunc(func(*middleware.Request) (int64, error) { return 0, middleware.ErrRequest }),
			middleware.CostFunc(func(*middleware.Request) (int64, error) { return -1, nil }),
		} {
			e := mustNew(t, node, middleware.Config{
				FailOpen: true,
				Rules: []middleware.Rule{
					{Limits: []middleware.RuleLimit{{Limit: "api", Key: []middleware.KeyPart{middleware.ByIP}, Cost: cost}}},
				},
			})
			if v := decide(t, e, request("GET", "/", someone)); v.OK || !errors.Is(v.Err, middleware.ErrRequest) ||
				e.Stats()[0].BadRequests != 1 {
				t.Errorf("OK %v, %v", v.OK, v.Err)
			}
		}
	})
}

func TestPlansAndCostsOfPaths(t *testing.T) {
	limits := []jatah.Limit{{Name: "api", Rate: jatah.PerMinute(10), Costs: map[string]int64{"/export": 10},
		Plans: map[string]jatah.Plan{"gold": {Rate: jatah.PerMinute(1000)}}}}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		plan := middleware.SourceFunc(func(q *middleware.Request) string { return q.Header.Get("Plan") })
		e := mustNew(t, node, middleware.Config{
			Account: byHeader,
			Rules: []middleware.Rule{
				{Limits: []middleware.RuleLimit{{Limit: "api", Key: []middleware.KeyPart{middleware.ByAccount}, Plan: plan}}},
			},
		})
		for _, c := range []struct {
			account, plan string
			remaining     int64
		}{{"a", "", 0}, {"b", "gold", 990}, {"c", "unheard-of", 0}} {
			v := decide(t, e, request("GET", "/export", someone, "Test-Account", c.account, "Plan", c.plan))
			if !v.OK || v.Takes[0].Cost != 10 || v.Takes[0].Decision.Remaining != c.remaining {
				t.Errorf("%+v: OK %v, cost %d, %d left", c, v.OK, v.Takes[0].Cost, v.Takes[0].Decision.Remaining)
			}
		}
	})
}

func TestARuleTakesAQuotaFromTheRequest(t *testing.T) {
	limits := []jatah.Limit{{Name: "api", Rate: jatah.PerDay(1)}, {Name: "all", Rate: jatah.PerDay(100)}}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		var quota jatah.Plan
		key := []middleware.KeyPart{middleware.ByHeader("Key")}
		e := mustNew(t, node, middleware.Config{Rules: []middleware.Rule{{Limits: []middleware.RuleLimit{
			{Limit: "api", Key: key, Quota: func(*middleware.Request) jatah.Plan { return quota }},
			{Limit: "all", Key: key},
		}}}})
		for _, c := range []struct{ burst, remaining int64 }{{5, 4}, {8, 6}} {
			quota.Burst = c.burst
			v := decide(t, e, request("GET", "/", someone, "Key", "k"))
			if !v.OK || v.Takes[0].Decision.Remaining != c.remaining {
				t.Errorf("%+v: OK %v, %d left", c, v.OK, v.Takes[0].Decision.Remaining)
			}
		}
	})
}

func TestKeysAreBounded(t *testing.T) {
	limits := []jatah.Limit{{Name: "api", Rate: jatah.PerMinute(1)}}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		e := mustNew(t, node, middleware.Config{
			Rules: []middleware.Rule{
				{Limits: []middleware.RuleLimit{{Limit: "api", Key: []middleware.KeyPart{middleware.ByHeader("Key")}}}},
			},
		})
		long := strings.Repeat("x", 5000)
		first := decide(t, e, request("GET", "/", someone, "Key", long))
		again := decide(t, e, request("GET", "/", someone, "Key", long))
		other := decide(t, e, request("GET", "/", someone, "Key", long+"y"))
		if !first.OK || again.OK || !other.OK {
			t.Errorf("a long key: %v (%v), again %v, another %v; want true, false, true",
				first.OK, first.Err, again.OK, other.OK)
		}
	})
}

func TestAnAccountInAHeaderIsBelievedOfATrustedProxyOnly(t *testing.T) {
	limits := []jatah.Limit{{Name: "api", Rate: jatah.PerMinute(1)}}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		for _, c := range []struct{ from, want string }{{"10.0.0.5:80", "bob"}, {someone, ""}} {
			e := mustNew(t, node, middleware.Config{
				Account: middleware.AccountFromHeader("X-User"), Client: trusting(t, "10.0.0.0/8"),
			})
			if q := e.RequestOf(request("GET", "/", c.from, "X-User", "bob")); q.Account != c.want {
				t.Errorf("from %s the account is %q, want %q", c.from, q.Account, c.want)
			}
		}
	})
}

func TestAnAccountInTheContext(t *testing.T) {
	type user struct{}
	inBubble(t, nil, func(t *testing.T, node *jatah.Node) {
		e := mustNew(t, node, middleware.Config{Account: middleware.AccountFromContext(user{})})
		r := request("GET", "/", someone)
		if q := e.RequestOf(r.WithContext(context.WithValue(t.Context(), user{}, "bob"))); q.Account != "bob" {
			t.Errorf("the account is %q, want bob", q.Account)
		}
		if q := e.RequestOf(r); q.Account != "" {
			t.Errorf("the account is %q, want none", q.Account)
		}
	})
}

func TestCountingTheKnownByTheirAddressIsWarnedOfOnce(t *testing.T) {
	limits := []jatah.Limit{{Name: "api", Rate: jatah.PerMinute(100)}}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		var log bytes.Buffer
		use := func(parts ...middleware.KeyPart) []middleware.RuleLimit {
			return []middleware.RuleLimit{{Limit: "api", Key: parts}}
		}
		e := mustNew(t, node, middleware.Config{Account: byHeader, Logger: slog.New(slog.NewTextHandler(&log, nil)),
			Client: trusting(t, "192.0.2.1"), Rules: []middleware.Rule{
				{
					Name:   "both",
					When:   []middleware.Condition{middleware.Path("/both")},
					Limits: use(middleware.ByIP, middleware.ByAccount),
				},
				{Name: "all", Limits: use(middleware.ByIP)},
			}})
		decide(t, e, request("GET", "/", someone))
		decide(t, e, request("GET", "/both", someone, "Test-Account", "bob"))
		if log.Len() > 0 {
			t.Errorf("a warning without reason: %s", &log)
		}
		for range 3 {
			decide(t, e, request("GET", "/", someone, "Test-Account", "bob"))
		}
		if got := log.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "rule=all") {
			t.Errorf("the log is %q, want one line about the rule all", got)
		}
	})
}

func TestDenialsAreLoggedAtMostOnceASecond(t *testing.T) {
	limits := []jatah.Limit{{Name: "api", Rate: jatah.PerHour(3)}}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		var log bytes.Buffer
		e := mustNew(t, node, middleware.Config{
			LogDenials: true,
			Logger:     slog.New(slog.NewTextHandler(&log, nil)),
			Client:     trusting(t, "192.0.2.1"),
			Rules: []middleware.Rule{
				{Limits: []middleware.RuleLimit{{Limit: "api", Key: []middleware.KeyPart{middleware.ByHeader("Key")}}}},
			},
		})
		for range 1000 {
			decide(t, e, request("GET", "/", someone, "Key", "a\x1b[31mb"))
		}
		time.Sleep(3 * time.Second)
		synctest.Wait()
		if got := log.String(); strings.Count(got, "\n") != 2 || strings.Count(got, "msg=denied") != 2 ||
			strings.Contains(got, "\x1b") {
			t.Errorf("the log is %q, want a line for the first and one for the others, with the key quoted", got)
		}
	})
}

// An empty key part must not bypass its rule.
func TestAnEmptyPartIsAKey(t *testing.T) {
	limits := []jatah.Limit{{Name: "api", Rate: jatah.PerHour(1)}}
	empty := middleware.KeyPartFunc(func(*middleware.Request) (string, bool) { return "", true })
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		for name, key := range map[string][]middleware.KeyPart{"one": {empty}, "two": {empty, empty}} {
			e := mustNew(t, node,
				middleware.Config{Rules: []middleware.Rule{{Limits: []middleware.RuleLimit{{Limit: "api", Key: key}}}}})
			first, second := decide(t, e, request("GET", "/", someone)), decide(t, e, request("GET", "/", someone))
			if !first.OK || first.Rule == "" || second.OK {
				t.Errorf("%s: %v by %q, then %v; want one of two to pass", name, first.OK, first.Rule, second.OK)
			}
		}
	})
}
