package httpapi

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/middleware"
)

// banning bans at the first denial.
var banning = middleware.Rule{
	Name: "login", Ban: &middleware.Ban{After: 1, Base: time.Minute},
	Limits: []middleware.RuleLimit{
		{Limit: "api", Key: []middleware.KeyPart{middleware.ByHeader("X-User"), middleware.Constant("x")}},
	},
}

// reject has a user rejected by a node's edge.
func (a *api) exhaust(user string) {
	a.t.Helper()
	e := a.h.RuleSet()
	r := httptest.NewRequestWithContext(a.t.Context(), "GET", "/", nil)
	r.Header.Set("X-User", user)
	for range 50 {
		if v := e.Decide(a.t.Context(), e.RequestOf(r)); !v.OK && v.Banned {
			return
		}
	}
	a.t.Fatalf("%s is not banned", user)
}

type listed struct {
	Bans              []banBody
	Answered, Missing []string
}

func (a *api) bans(query string) (b listed) {
	a.t.Helper()
	w := a.call("GET", "/v1/penalties"+query, "")
	dec := json.NewDecoder(w.Body)
	dec.DisallowUnknownFields()
	if err := dec.Decode(&b); w.Code != 200 || err != nil || b.Bans == nil || b.Answered == nil ||
		b.Missing == nil {
		a.t.Fatalf("%d %v %+v", w.Code, err, b)
	}
	return b
}

func TestBansAreListedAndLifted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAPI(t, Config{}, perHour("api", 2))
		if b := a.bans(""); len(b.Bans) != 0 || len(b.Answered) != 1 {
			t.Errorf("without an edge: %+v", b)
		}
		a.setRuleSet(banning)
		a.exhaust("bob")
		time.Sleep(20 * time.Second)
		a.exhaust("\xff\x00eve")
		b := a.bans("?rule=login&n=1")
		if len(b.Bans) != 1 || len(b.Missing) != 0 {
			t.Fatalf("%+v", b)
		}
		if p := b.Bans[0]; !slices.Equal(p.Key, []string{"\ufffd\x00eve", "x"}) || p.Rule != "login" ||
			p.Node != b.Answered[0] || p.Left.Milliseconds() != 60_000 || p.Level != 1 {
			t.Errorf("%+v", p)
		}
		if b := a.bans(""); len(b.Bans) != 2 || b.Bans[1].Left.Milliseconds() != 40_000 {
			t.Errorf("%+v", b)
		}
		if b := a.bans("?rule=other"); len(b.Bans) != 0 {
			t.Errorf("%+v", b)
		}
		lift := func(user string) *httptest.ResponseRecorder {
			return a.call("DELETE", "/v1/penalties?rule=login&key="+url.QueryEscape(user)+"&key=x", "")
		}
		for _, user := range []string{"bob", "\xff\x00eve"} {
			if w := lift(user); w.Code != 200 || !strings.HasPrefix(w.Body.String(), `{"lifted":["`) {
				t.Errorf("%q: %d %s", user, w.Code, w.Body)
			}
			wantProblem(t, lift(user), 404, "unknown-ban", "key", `"login"`)
		}
		if b := a.bans(""); len(b.Bans) != 0 {
			t.Errorf("%+v", b)
		}
	})
}

func TestQuestionsAboutBansAreChecked(t *testing.T) {
	a := newAPI(t, Config{}, perHour("api", 2))
	for _, c := range []struct{ method, query, field, states string }{
		{"GET", "?n=0", "n", "1 to 500"},
		{"GET", "?n=501", "n", "1 to 500"},
		{"GET", "?n=x", "n", "1 to 500"},
		{"GET", "?rule=", "rule", "missing"},
		{"GET", "?key=x", "key", `"key" ... rule, n.`},
		{"DELETE", "?key=x", "rule", "missing"},
		{"DELETE", "?rule=x", "key", "missing"},
		{"DELETE", "?rule=x&rule=y&key=z", "rule", "2 times"},
	} {
		wantProblem(t, a.call(c.method, "/v1/penalties"+c.query, ""), 400, "bad-query", c.field, c.states)
	}
}

// A key is banned at the node that rejected it. Any node can list and lift the bans of all nodes.
func TestBansOfAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testnode.StartCluster(t, 3, jatah.Config{Limits: []jatah.Limit{perHour("api", 2)}})
		var nodes []*api
		for _, node := range c.Nodes() {
			nodes = append(nodes, &api{
				t: t, node: node,
				h: New(node, Config{Logger: slog.New(slog.DiscardHandler), Access: Access{InsecureAdmin: true}}),
			})
		}
		nodes[0].setRuleSet(banning)
		nodes[1].setRuleSet(banning)
		nodes[0].exhaust("bob")
		nodes[1].exhaust("bob")
		nodes[1].exhaust("eve")
		b := nodes[2].bans("")
		if len(b.Bans) != 3 || fmt.Sprint(b.Answered, b.Missing) != "[n1 n2 n3] []" {
			t.Fatalf("%+v", b)
		}
		if w := nodes[2].call("DELETE", "/v1/penalties?rule=login&key=bob&key=x", ""); w.Code != 200 ||
			strings.TrimSpace(w.Body.String()) != `{"lifted":["n1","n2"],"missing":[]}` {
			t.Errorf("%d %s", w.Code, w.Body)
		}
		if texts := changesAt(nodes[2].node); len(texts) != 1 || !strings.Contains(texts[0], `"bob" "x", rule "login"`) {
			t.Errorf("the events are %q", texts)
		}
		if b := nodes[0].bans(""); len(b.Bans) != 1 || b.Bans[0].Key.String() != `["eve" "x"]` ||
			b.Bans[0].Node != "n2" {
			t.Errorf("%+v", b)
		}
		c.Crash(2)
		if b := nodes[0].bans(""); fmt.Sprint(b.Answered, b.Missing) != "[n1 n3] [n2]" {
			t.Errorf("%+v", b)
		}
		wantProblem(t, nodes[0].call("DELETE", "/v1/penalties?rule=login&key=eve&key=x", ""), 503, "unavailable", "",
			"n2 did not answer")
	})
}

// Login rules count failures, so they run in the program's middleware. The API must show their bans too.
func TestEdgesOfMiddlewareAreToldOf(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var own *middleware.RuleSet
		a := newAPI(
			t,
			Config{RuleSets: func() []*middleware.RuleSet { return []*middleware.RuleSet{nil, own, own} }},
			perHour("api", 2),
			perHour("wrong", 2),
		)
		defer a.node.Close()
		if b := a.bans(""); len(b.Bans) != 0 {
			t.Errorf("without an edge: %+v", b)
		}
		login := middleware.Rule{
			Name: "passwords",
			Ban:  &middleware.Ban{After: 1, Base: time.Hour},
			Limits: []middleware.RuleLimit{
				{Limit: "wrong", Key: []middleware.KeyPart{middleware.Constant("bob")}, Counts: middleware.Failures},
			},
		}
		own = a.newEdge(login)
		if err := a.h.SetRuleSet(own); err == nil {
			t.Error("forward auth takes a rule that counts failures")
		}
		a.setRuleSet(banning)
		a.exhaust("bob")
		served := own.Middleware(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusForbidden)
		}))
		for range 4 {
			served.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), "POST", "/login", nil))
		}
		b := a.bans("")
		if len(b.Bans) != 2 || b.Bans[0].Rule != "passwords" || b.Bans[0].Left.Milliseconds() != 3_600_000 ||
			b.Bans[1].Rule != "login" {
			t.Errorf("%+v", b)
		}
		if b := a.bans("?n=1"); len(b.Bans) != 1 || b.Bans[0].Rule != "passwords" {
			t.Errorf("%+v", b)
		}
		told := a.call("GET", "/v1/edge", "").Body.String()
		if strings.Count(told, `{"rule":"passwords","admitted":2,"denied":2,`) != 1 ||
			strings.Count(told, `{"rule":"login",`) != 1 {
			t.Error(told)
		}
		for _, lift := range []struct{ rule, key string }{{"passwords", "key=bob"}, {"login", "key=bob&key=x"}} {
			if w := a.call("DELETE", "/v1/penalties?rule="+lift.rule+"&"+lift.key, ""); w.Code != 200 {
				t.Errorf("%v: %d %s", lift, w.Code, w.Body)
			}
		}
		if b := a.bans(""); len(b.Bans) != 0 {
			t.Errorf("%+v", b)
		}
	})
}
