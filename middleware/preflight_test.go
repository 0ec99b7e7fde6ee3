package middleware_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	m "github.com/jatah-io/jatah/middleware"
)

func forgedPreflight(target string, headers ...string) *http.Request {
	return request("OPTIONS", target, someone, append(headers, "Origin", shop, "Access-Control-Request-Method", "GET")...)
}

// inParallel sends n requests at once, and returns how many got 200.
func inParallel(h http.Handler, n int, next func() *http.Request) int {
	var passed atomic.Int64
	var all sync.WaitGroup
	for range n {
		all.Go(func() {
			if serve(h, next()) == http.StatusOK {
				passed.Add(1)
			}
		})
	}
	all.Wait()
	return int(passed.Load())
}

func slowly(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(15 * time.Millisecond)
		next.ServeHTTP(w, r)
	})
}

func TestOnlyAnAnsweredPreflightIsRefunded(t *testing.T) {
	scale.SkipIfQuick(t)
	const allow = "Access-Control-Allow-"
	for name, c := range map[string]struct {
		status       int
		header, body string
		runs         int // of 300
	}{
		"a handler that ignores the method": {200, "", "", 10},
		"a wrong code":                      {403, "", "", 10},
		"no content":                        {204, "", "", 10},
		"an origin on every response":       {200, allow + "Origin: *", "", 10},
		"CORS headers on an error":          {403, allow + "Methods: GET", "", 10},
		"CORS headers on a document":        {200, allow + "Methods: GET", `{"sent": true, "to": 1}`, 10},
		"an error of the handler":           {500, "", "", 10},
		"allowed methods":                   {204, allow + "Methods: GET", "", 300},
		"allowed headers":                   {200, allow + "Headers: X-Tenant", "OK", 300},
		"a refused origin":                  {204, "Vary: Origin, Access-Control-Request-Method", "", 300},
		"the answer of a router":            {200, "Allow: DELETE, GET, HEAD, PUT", "DELETE, GET, HEAD, PUT", 300},
		"Allow on an error":                 {403, "Allow: GET", "", 10},
		"an application that is down":       {502, "", "", 300},
	} {
		inBubble(t, perDay(10, "api"), func(t *testing.T, node *jatah.Node) {
			runs := 0
			h := m.Limit(limiter(node, "api"), m.ByIP)(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				runs++
				if header, value, ok := strings.Cut(c.header, ": "); ok {
					w.Header().Set(header, value)
				}
				w.WriteHeader(c.status)
				io.WriteString(w, c.body)
			}))
			for i := range 300 {
				time.Sleep(20 * time.Millisecond)
				if w := record(h, forgedPreflight(fmt.Sprint("/verify?code=", i))); w.Code != 429 && w.Body.Len() > 0 {
					t.Fatalf("%s: a preflight got the body %q", name, w.Body)
				}
			}
			expect.Equal(t, name+": runs of the handler", runs, c.runs)
			expect.Equal(t, name+": tokens for ordinary requests", left(t, node, "api", "203.0.113.7"), 10)
		})
	}
}

func TestForgedPreflightsGetNoMoreThanTheLimit(t *testing.T) {
	limits := append(perDay(10, "api"), perDay(100, "large", "site")...)
	limits = append(limits, jatah.Limit{Name: "child", Rate: jatah.PerDay(10), Parent: "site"},
		jatah.Limit{Name: "planned", Rate: jatah.PerDay(10),
			Plans: map[string]jatah.Quota{"trial": {Rate: jatah.PerDay(5)}, "pro": {Rate: jatah.PerDay(20)}}},
		jatah.Limit{Name: "priced", Rate: jatah.PerDay(10), Costs: map[string]int64{"/verify": 5}})
	strictFirst := func(node *jatah.Node, later m.Rule) []m.Rule {
		return []m.Rule{{When: m.Path("/verify"), Limits: []m.RuleLimit{by(node, "api", m.ByIP)}}, later}
	}
	one := func(limits ...m.RuleLimit) []m.Rule { return []m.Rule{ruleOf(limits...)} }
	for name, c := range map[string]struct {
		rules  func(*jatah.Node) []m.Rule
		target string
		want   int
	}{
		"by address":     {func(n *jatah.Node) []m.Rule { return one(by(n, "api", m.ByIP)) }, "/", 10},
		"with plans":     {func(n *jatah.Node) []m.Rule { return one(by(n, "planned", m.ByIP)) }, "/", 20},
		"under a parent": {func(n *jatah.Node) []m.Rule { return one(by(n, "child", m.ByIP)) }, "/", 10},
		"with a cost":    {func(n *jatah.Node) []m.Rule { return one(by(n, "priced", m.ByIP)) }, "/verify", 2},
		"without the keys": {func(n *jatah.Node) []m.Rule {
			return one(by(n, "api", m.ByHeader("X-Tenant")), by(n, "api", m.ByHeader("X-User")))
		}, "/", 10},
		"in another spelling": {func(n *jatah.Node) []m.Rule {
			return strictFirst(n, ruleOf(by(n, "large", m.ByIP)))
		}, "/VERIFY", 10},
		"with a later rule's key": {func(n *jatah.Node) []m.Rule {
			return strictFirst(n, ruleOf(by(n, "large", m.ByHeader("X-Shop"))))
		}, "/verify", 10},
		"before an exemption": {func(n *jatah.Node) []m.Rule { return strictFirst(n, m.Rule{Exempt: true}) }, "/verify", 10},
	} {
		inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
			h := ruleSetOf(t, node, c.rules(node)...).Middleware(slowly(hello))
			next := func() *http.Request { return forgedPreflight(c.target, "X-Shop", "a") }
			expect.Equal(t, name+": served", inParallel(h, 60, next), c.want)
			expect.Equal(t, name+": tokens of the parent", left(t, node, "site", "site"), 100)
		})
	}
}

func TestRealPreflightsLockOutNoOffice(t *testing.T) {
	scale.SkipIfQuick(t)
	for name, limit := range map[string]jatah.Limit{
		"a small quota":    {Rate: jatah.PerDay(10)},
		"one token":        {Rate: jatah.PerDay(1)},
		"a window":         {Rate: jatah.PerDay(10), Algorithm: jatah.FixedWindow},
		"permits":          {Algorithm: jatah.Concurrency, Max: 2},
		"only for plans":   {Rate: jatah.PerDay(0), Plans: map[string]jatah.Quota{"pro": {Rate: jatah.PerDay(10)}}},
		"a cost for plans": {Rate: jatah.PerDay(10), Costs: map[string]int64{"/cart": 50}, Plans: proPlan},
	} {
		limit.Name = "api"
		inBubble(t, []jatah.Limit{limit}, func(t *testing.T, node *jatah.Node) {
			rules := mustNew(t, node, m.Config{Account: byHeader, Rules: []m.Rule{ruleOf(by(node, "api", m.ByAccount))}})
			h := rules.Middleware(slowly(withCORS(hello)))
			for range 3 {
				expect.Equal(t, name, inParallel(h, 35, func() *http.Request { return preflight() }), 35)
				time.Sleep(time.Second)
			}
		})
	}
}

var proPlan = map[string]jatah.Quota{"pro": {Rate: jatah.PerDay(100)}}

func TestTheOverrideOfAnAddressRaisesItsPreflights(t *testing.T) {
	office := []jatah.Override{{Key: "203.0.113.7", Rate: jatah.PerDay(40)}}
	limits := []jatah.Limit{{Name: "api", Rate: jatah.PerDay(10), Overrides: office}}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		h := m.Limit(limiter(node, "api"), m.ByIP)(hello)
		expect.Equal(t, "served", served(h, 60, func(int) *http.Request { return preflight() }), 40)
	})
}

// These answers do not look like those of a CORS handler, so the preflights count. Behind a proxy, all of them do.
func TestPreflightsThatCountLockOutNoCustomer(t *testing.T) {
	for name, limit := range map[string]jatah.Limit{
		"a higher rate": {Rate: jatah.PerHour(5),
			Plans: map[string]jatah.Quota{"basic": {Rate: jatah.PerHour(10)}, "pro": {Rate: jatah.PerMinute(100)}}},
		"a larger burst": {Rate: jatah.PerMinute(5), Plans: map[string]jatah.Quota{"pro": {Rate: jatah.PerDay(5000)}}},
		"only plans":     {Rate: jatah.PerDay(0), Plans: proPlan},
		"a window":       {Rate: jatah.PerDay(5), Algorithm: jatah.FixedWindow, Plans: proPlan},
		"several rates":  {Rates: []jatah.Rate{jatah.PerSecond(50), jatah.PerDay(5)}, Plans: proPlan},
	} {
		limit.Name = "api"
		inBubble(t, []jatah.Limit{limit}, func(t *testing.T, node *jatah.Node) {
			byPlan := by(node, "api", m.ByAccount)
			byPlan.Plan = func(*m.Request) string { return "pro" }
			rules := mustNew(t, node, m.Config{Account: byHeader, Rules: []m.Rule{ruleOf(byPlan)}})
			h := rules.Middleware(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				io.WriteString(w, `{"message": "a proxy adds the CORS headers"}`)
			}))
			passed := 0
			for range 30 {
				if serve(h, preflight()) == 200 && serve(h, request("PUT", "/cart", someone, "Test-Account", "ada")) == 200 {
					passed++
				}
			}
			expect.Equal(t, name, passed, 30)
		})
	}
}
