package httpapi

import (
	"bytes"
	"errors"
	"log/slog"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/facts"
	"github.com/jatah-io/jatah/middleware"
	"github.com/jatah-io/jatah/middleware/clientip"
)

// perHour returns a limit that hardly refills during a test.
func perHour(name string, burst int64) jatah.Limit {
	return jatah.Limit{Name: name, Rate: jatah.Per(1, time.Hour), Burst: burst}
}

// waits reports whether Retry-After fits a perHour limit.
func waits(w *httptest.ResponseRecorder) bool {
	seconds, err := strconv.Atoi(w.Header().Get("Retry-After"))
	return err == nil && seconds > 0 && seconds <= 3600
}

// gateAPI serves forward auth with the given rules. It trusts the peer address of httptest.
func gateAPI(t *testing.T, cfg Config, rules ...middleware.Rule) *api {
	t.Helper()
	a := newAPI(t, cfg, perHour("api", 2), perHour("address", 3),
		jatah.Limit{Name: "jobs", Algorithm: jatah.Concurrency, Max: 1},
		jatah.Limit{Name: "mail", Rate: jatah.PerSecond(1), Algorithm: jatah.LeakyBucket, Queue: 3})
	a.setRuleSet(rules...)
	return a
}

func (a *api) newEdge(rules ...middleware.Rule) *middleware.RuleSet {
	a.t.Helper()
	proxies, err := clientip.ParseProxies([]string{"192.0.2.1"})
	if err != nil {
		a.t.Fatal(err)
	}
	client, err := clientip.New(clientip.Config{TrustedProxies: proxies, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		a.t.Fatal(err)
	}
	e, err := middleware.New(a.node, middleware.Config{
		Rules:   rules,
		Client:  client,
		Account: middleware.AccountFromHeader("X-User"),
		Logger:  slog.New(slog.DiscardHandler),
	})
	if err != nil {
		a.t.Fatal(err)
	}
	return e
}

func (a *api) setRuleSet(rules ...middleware.Rule) {
	a.t.Helper()
	if err := a.h.SetRuleSet(a.newEdge(rules...)); err != nil {
		a.t.Fatal(err)
	}
}

// ask asks as Caddy and Traefik do about a request of a client.
func (a *api) ask(target, client string, head ...string) *httptest.ResponseRecorder {
	a.t.Helper()
	return a.call("GET", "/v1/forward-auth", "", append([]string{
		"X-Forwarded-Method", "GET", "X-Forwarded-Uri", target, "X-Forwarded-For", client}, head...)...)
}

var (
	known = middleware.Rule{
		Name: "known", When: []middleware.Condition{middleware.Authenticated()},
		Limits: []middleware.RuleLimit{{Limit: "api", Key: []middleware.KeyPart{middleware.ByAccount}}},
	}
	byAddress = middleware.Rule{
		Name:   "address",
		Limits: []middleware.RuleLimit{{Limit: "address", Key: []middleware.KeyPart{middleware.ByIP}}},
	}
	health = middleware.Rule{
		Name: "health",
		When: []middleware.Condition{middleware.Path("/health"), middleware.Method("GET")},
	}
)

func TestForwardAuthLimitsPreflights(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, statuses := gateAPI(t, Config{}, byAddress), map[int]int{}
		for range 150 {
			w := a.call("GET", "/v1/forward-auth?deny_status=403", "", "X-Forwarded-Method", "OPTIONS",
				"X-Forwarded-Uri", "/", "X-Forwarded-For", "203.0.113.1",
				"Origin", "https://shop.example", "Access-Control-Request-Method", "GET")
			statuses[w.Code]++
		}
		if statuses[200] != 100 || statuses[403] != 50 {
			t.Errorf("got the statuses %v, want 200 for 100 preflights and 403 for the rest", statuses)
		}
	})
}

func TestForwardAuthDeniesABlockedClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := gateAPI(t, Config{}, byAddress)
		block := jatah.Override{Key: "203.0.113.1", Block: true, Until: time.Now().Add(time.Minute)}
		if err := a.node.SetOverride(t.Context(), "address", block); err != nil {
			t.Fatal(err)
		}
		w := a.ask("/x", block.Key)
		if w.Code != 429 || w.Header().Get("Retry-After") != "60" ||
			w.Header().Get("RateLimit") != `"address";r=0;t=60` ||
			!strings.Contains(w.Body.String(), `"blocked":true`) {
			t.Errorf("%d %v %s", w.Code, w.Header(), w.Body)
		}
		time.Sleep(time.Minute)
		if w := a.ask("/x", block.Key); w.Code != 200 {
			t.Errorf("after the block: %d", w.Code)
		}
	})
}

func TestForwardAuthAdmitsUpToTheLimitOfEachClient(t *testing.T) {
	a := gateAPI(t, Config{}, health, known, byAddress)
	for _, client := range []string{"203.0.113.1", "203.0.113.2", "2001:db8::1"} {
		for i := range 3 {
			w := a.ask("/x", client)
			if w.Code != 200 || w.Body.Len() != 0 || w.Header().Get("Cache-Control") != "no-store" {
				t.Fatalf("%s, request %d: %d %v %s", client, i, w.Code, w.Header(), w.Body)
			}
			got, want := w.Header().Get("RateLimit"), `"address";r=`+strconv.Itoa(2-i)
			if !strings.HasPrefix(got, want) {
				t.Errorf("%s, request %d: RateLimit %s, want %s", client, i, got, want)
			}
		}
		w := a.ask("/x", client)
		if head := w.Header(); w.Code != 429 || !waits(w) || head.Get("Cache-Control") != "no-store" ||
			!strings.HasPrefix(head.Get("RateLimit"), `"address";r=0`) || head.Get("RateLimit-Policy") == "" ||
			head.Get("Content-Type") != "application/problem+json" ||
			!strings.Contains(w.Body.String(), `"violated":["address"]`) {
			t.Errorf("%s: %d %v %s", client, w.Code, head, w.Body)
		}
	}
	// Clients in one IPv6 network share a key. A forged entry before the client's address changes nothing.
	for _, client := range []string{"2001:db8::2", "198.51.100.7, 203.0.113.1"} {
		if w := a.ask("/x", client); w.Code != 429 {
			t.Errorf("%s: %d", client, w.Code)
		}
	}
	for range 9 {
		if w := a.ask("/health?a=b", "203.0.113.1"); w.Code != 200 || w.Header().Get("RateLimit") != "" {
			t.Fatalf("exempt: %d %v", w.Code, w.Header())
		}
	}
}

func TestForwardAuthIsAboutTheRequestOfTheClient(t *testing.T) {
	one := func(c ...middleware.Condition) middleware.Rule {
		// This cost never passes.
		return middleware.Rule{
			Name: "one",
			When: c,
			Limits: []middleware.RuleLimit{
				{Limit: "api", Key: []middleware.KeyPart{middleware.Constant("all")}, Cost: middleware.Fixed(3)},
			},
		}
	}
	for _, test := range []struct {
		name string
		rule middleware.Rule
		head []string
		want int
	}{
		{"path", one(middleware.Path("/export/*")),
			[]string{"X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/export/1?x=y"}, 429},
		{"another path", one(middleware.Path("/export/*")),
			[]string{"X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/exports"}, 200},
		{"a path that is escaped", one(middleware.Path("/export/*")),
			[]string{"X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/%65xport/1"}, 429},
		{"method", one(middleware.Method("POST")), []string{"X-Forwarded-Method", "POST", "X-Forwarded-Uri", "/"}, 429},
		{"another method", one(middleware.Method("POST")),
			[]string{"X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/"}, 200},
		{"a header", one(middleware.HasHeader("X-Api-Key")),
			[]string{"X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/", "X-Api-Key", "k"}, 429},
		{"a cookie", one(middleware.HasCookie("sid")),
			[]string{"X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/", "Cookie", "a=b; sid=c"}, 429},
		{"nginx's names", one(middleware.Path("/export/*"), middleware.Method("POST")),
			[]string{"X-Original-Method", "POST", "X-Original-URI", "/export/1"}, 429},
		{"the names of its ingress", one(middleware.Path("/export/*")),
			[]string{"X-Original-Method", "POST", "X-Original-URL", "https://shop.example/export/1"}, 429},
		{"all names, of one opinion", one(middleware.Path("/a")),
			[]string{"X-Forwarded-Method", "GET", "X-Original-Method", "GET", "X-Forwarded-Uri", "/a",
				"X-Original-URI", "/a"}, 429},
	} {
		a := gateAPI(t, Config{}, test.rule)
		for _, method := range []string{"GET", "HEAD", "POST"} {
			if w := a.call(method, "/v1/forward-auth", "", test.head...); w.Code != test.want {
				t.Errorf("%s, original by %s: %d, want %d: %s", test.name, method, w.Code, test.want, w.Body)
			}
		}
	}
}

func TestAQuestionThatIsNotClearIsNotAnswered(t *testing.T) {
	a := gateAPI(t, Config{}, byAddress)
	for _, test := range []struct {
		name, field, states string
		head                []string
	}{
		{"no path", "X-Forwarded-Uri", "is missing",
			[]string{"X-Forwarded-Method", "GET"}},
		{"no method", "X-Forwarded-Method", "is missing", []string{"X-Forwarded-Uri", "/"}},
		{"two paths", "X-Original-Uri", `X-Forwarded-Uri ... "/planted" ... X-Original-Uri ... "/true"`,
			[]string{"X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/planted", "X-Original-Uri", "/true"}},
		{"two lines", "X-Forwarded-Method", `"GET" ... "POST"`,
			[]string{"X-Forwarded-Method", "GET", "X-Forwarded-Method", "POST", "X-Forwarded-Uri", "/"}},
		{"not a path with a query", "X-Forwarded-Uri", `"%zz" ... not a path`,
			[]string{"X-Forwarded-Method", "GET", "X-Forwarded-Uri", "%zz"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			wantProblem(t, a.call("GET", "/v1/forward-auth", "", test.head...), 400, "bad-proxy-request",
				test.field, test.states)
		})
	}
	if left := a.remaining("address", "192.0.2.1"); left != 3 {
		t.Errorf("%d of 3 left: a question that was not answered has cost something", left)
	}
}

func TestNobodyButATrustedProxyIsBelieved(t *testing.T) {
	var log bytes.Buffer
	a := gateAPI(t, Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}, byAddress)
	for range 3 {
		r := httptest.NewRequestWithContext(t.Context(), "GET", "/v1/forward-auth", nil)
		r.RemoteAddr = "192.0.2.2:4000"
		r.Header.Set("X-Forwarded-Method", "GET")
		r.Header.Set("X-Forwarded-Uri", "/")
		r.Header.Set("X-Forwarded-For", "203.0.113.1")
		w := httptest.NewRecorder()
		a.h.ServeHTTP(w, r)
		wantProblem(t, w, 400, "untrusted-proxy", "", "trusted_proxies ... log")
	}
	if got := strings.Count(log.String(), "192.0.2.2:4000"); got != 1 {
		t.Errorf("the peer is logged %d times: %s", got, &log)
	}
	for _, key := range []string{"203.0.113.1", "192.0.2.2"} {
		if left := a.remaining("address", key); left != 3 {
			t.Errorf("%d of 3 left of %s", left, key)
		}
	}
}

func TestADenialHasTheStatusThatTheProxyUnderstands(t *testing.T) {
	a := gateAPI(t, Config{}, byAddress)
	for want, query := range map[int]string{
		429: "", 403: "?deny_status=403", 401: "?deny_status=401&a=b;c", 400: "?deny_status=500",
	} {
		var w *httptest.ResponseRecorder
		for range 4 {
			w = a.call("GET", "/v1/forward-auth"+query, "", "X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/",
				"X-Forwarded-For", "203.0.113."+strconv.Itoa(want%256))
		}
		if w.Code != want || want != 400 && !waits(w) {
			t.Errorf("%q: %d %v", query, w.Code, w.Header())
		}
	}
}

// A proxy that fails open admits a request if the node answers 5xx.
func TestADenialNeverLooksLikeAFailure(t *testing.T) {
	for _, c := range []struct {
		target     string
		rule, want int
		replaced   string
	}{
		{"/v1/forward-auth", 503, 503, ""},
		{"/v1/forward-auth?deny_status=403", 503, 403, "503"},
		{"/v1/forward-auth/own?deny_status=403", 500, 403, "500"},
		{"/v1/forward-auth?deny_status=403", 420, 403, "420"},
		{"/v1/ext-authz/", 503, 429, "503"},
		{"/v1/ext-authz/", 420, 420, ""},
	} {
		own := middleware.Rule{Name: "own", Limits: byAddress.Limits, Response: &middleware.Response{Status: c.rule}}
		a := gateAPI(t, Config{}, own)
		var w *httptest.ResponseRecorder
		for range 4 {
			w = a.call("GET", c.target, "", "X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/",
				"X-Forwarded-For", "203.0.113.1")
		}
		if w.Code != c.want || w.Header().Get("Jatah-Status") != c.replaced || !waits(w) {
			t.Errorf("%+v: %d %v", c, w.Code, w.Header())
		}
	}
}

// Some proxies leave the client's query in their question.
func TestAClientDoesNotChooseTheRuleByItsQuery(t *testing.T) {
	a := gateAPI(t, Config{}, health, known, byAddress)
	var w *httptest.ResponseRecorder
	for range 4 {
		w = a.call("GET", "/v1/forward-auth?rule=health&rules=health&a=b", "", "X-Forwarded-Method", "GET",
			"X-Forwarded-Uri", "/x", "X-Forwarded-For", "203.0.113.1")
	}
	if w.Code != 429 {
		t.Errorf("%d", w.Code)
	}
}

func TestAPathNamesTheRulesToChooseFrom(t *testing.T) {
	a := gateAPI(t, Config{}, health, known, byAddress)
	ask := func(rules, user string) *httptest.ResponseRecorder {
		return a.call("GET", "/v1/forward-auth/"+rules, "", "X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/health",
			"X-Forwarded-For", "203.0.113.1", "X-User", user)
	}
	for _, test := range []struct{ rules, user, want string }{
		{"address", "", `"address";r=2`}, {"address", "u1", `"address";r=1`}, {"address,known", "u1", `"api";r=1`},
		{"known", "", ""}, {"", "u1", ""},
	} {
		w := ask(test.rules, test.user)
		if w.Code != 200 || !strings.HasPrefix(w.Header().Get("RateLimit"), test.want) ||
			(test.want == "") != (w.Header().Get("RateLimit") == "") {
			t.Errorf("%+v: %d %v", test, w.Code, w.Header())
		}
	}
	wantProblem(t, ask("addr", ""), 404, "unknown-rule", "", `"addr" ... health, known, address.`)
}

func TestRulesThatNeedTheEndOfARequestAreRejected(t *testing.T) {
	a := gateAPI(t, Config{}, byAddress)
	key := []middleware.KeyPart{middleware.ByIP}
	for name, test := range map[string]struct {
		use  middleware.RuleLimit
		want string
	}{
		"permits": {middleware.RuleLimit{Limit: "jobs", Key: key}, `"jobs" ... in flight`},
		"counts": {middleware.RuleLimit{Limit: "api", Key: key, Counts: func(status int) bool { return status >= 400 }},
			`charges ... "api"`},
		"after": {middleware.RuleLimit{Limit: "api", Key: key,
			After: []middleware.After{func(*middleware.Request, middleware.Outcome) int64 { return 1 }}},
			`charges ... "api"`},
		"queue": {middleware.RuleLimit{Limit: "mail", Key: key}, "queue"},
	} {
		err := a.h.SetRuleSet(a.newEdge(middleware.Rule{Name: "r", Limits: []middleware.RuleLimit{test.use}}))
		if !errors.Is(err, middleware.ErrConfig) || !facts.In(err.Error(), test.want) ||
			!strings.Contains(err.Error(), `rule "r"`) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if w := a.ask("/", "203.0.113.1"); w.Code != 200 || w.Header().Get("RateLimit") == "" {
		t.Errorf("the edge from before does not decide any more: %d %v", w.Code, w.Header())
	}
}

func TestAnotherEdgeDecidesAtOnceAndWhatWasUsedStays(t *testing.T) {
	a := newAPI(t, Config{}, perHour("address", 3))
	wantProblem(t, a.ask("/", "203.0.113.1"), 404, "unknown-path", "", "the edge section")
	a.setRuleSet(byAddress)
	for range 3 {
		a.ask("/", "203.0.113.1")
	}
	again := byAddress
	again.Name = "again"
	a.setRuleSet(health, again)
	if w := a.ask("/", "203.0.113.1"); w.Code != 429 {
		t.Errorf("what was used is forgotten: %d", w.Code)
	}
	if w := a.ask("/health", "203.0.113.1"); w.Code != 200 {
		t.Errorf("the new rule does not hold: %d", w.Code)
	}
	if err := a.h.SetRuleSet(nil); err != nil {
		t.Fatal(err)
	}
	wantProblem(t, a.ask("/", "203.0.113.1"), 404, "unknown-path", "", "the edge section")
}

func TestWhatCannotBeDecidedIsNoDenial(t *testing.T) {
	a := gateAPI(t, Config{}, byAddress)
	a.node.Close()
	w := a.call("GET", "/v1/forward-auth?deny_status=403", "", "X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/",
		"X-Forwarded-For", "203.0.113.1")
	if w.Code != 503 || w.Header().Get("Retry-After") == "" {
		t.Errorf("%d %v", w.Code, w.Header())
	}
}

func TestRulesAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{}, perHour("address", 3), perHour("trial", 1))
		defer a.node.Close()
		body := func() string {
			return a.call("GET", "/v1/edge", "").Body.String()
		}
		if got, want := body(), `{"rules":[]}`+"\n"; got != want {
			t.Errorf("without an edge: got %s, want %s", got, want)
		}
		a.setRuleSet(
			middleware.Rule{
				Name: "trial", When: []middleware.Condition{middleware.Path("/trial")}, DryRun: true,
				Limits: []middleware.RuleLimit{{Limit: "trial", Key: []middleware.KeyPart{middleware.ByIP}}},
			},
			middleware.Rule{
				Name: "address",
				Limits: []middleware.RuleLimit{
					{Limit: "address", Key: []middleware.KeyPart{middleware.ByIP}},
				},
			},
		)
		for range 8 {
			a.ask("/x", "203.0.113.1")
		}
		for range 3 {
			a.ask("/trial", "203.0.113.1")
		}
		const want = `{"rules":[` +
			`{"rule":"trial","admitted":3,"denied":0,"would_deny":2,"unavailable":0,"bad_requests":0,"soft":0,` +
			`"banned":0},` +
			`{"rule":"address","admitted":3,"denied":5,"would_deny":0,"unavailable":0,"bad_requests":0,"soft":0,` +
			`"banned":0}]}` + "\n"
		if got := body(); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	})
}
