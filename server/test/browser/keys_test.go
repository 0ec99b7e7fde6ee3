package browser

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/middleware"
	"github.com/jatah-io/jatah/server/admin"
)

// The ways in which operators reach the page of a node. Each returns its address.
var entrances = map[string]func(*testing.T, *servedCluster) string{
	"server": func(_ *testing.T, s *servedCluster) string { return s.url },
	"proxy": func(t *testing.T, s *servedCluster) string {
		s.requireTokens()
		target, _ := url.Parse(s.url)
		return serve(t, &httputil.ReverseProxy{FlushInterval: -1, Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(target)
			r.SetXForwarded()
			r.Out.Header.Set("Authorization", "Bearer "+adminToken)
		}, ErrorHandler: func(http.ResponseWriter, *http.Request, error) {}})
	},
	"embedded": func(t *testing.T, s *servedCluster) string {
		handler, err := admin.New(s.nodes[0], admin.Config{Insecure: true})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(handler.Close)
		return serve(t, handler)
	},
}

func serve(t *testing.T, h http.Handler) string {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	t.Cleanup(server.CloseClientConnections) // the page's stream has no end
	return server.URL + "/"
}

func TestThePageNamesTheRightKey(t *testing.T) {
	for name, enter := range entrances {
		t.Run(name, func(t *testing.T) {
			s := serveCluster(t, nil, "n1")
			s.define(
				jatah.Limit{Name: "login", Rate: jatah.PerDay(1)},
				jatah.Limit{Name: "shared", Rate: jatah.PerDay(1)},
				jatah.Limit{Name: "team", Rate: jatah.PerDay(1000), Parent: "shared"},
				jatah.Limit{Name: "trial", Rate: jatah.PerDay(1), DryRun: true},
				jatah.Limit{Name: "two", Rates: []jatah.Rate{jatah.PerMinute(10), jatah.PerHour(50)},
					Overrides: []jatah.Override{{Key: "acme", Rates: []jatah.Rate{jatah.PerMinute(30), jatah.PerHour(100)}}}},
			)
			s.takeInline("2/h", "user:42", 52)
			s.url = enter(t, s)
			h := hand{open(t, s, 1280, "light"), true}
			h.underAnInlineLimit(s)
			h.underABan(s)
			h.underAParent(s)
			h.searchForPartOfAKey()
			h.raiseOneOfTwoRates(s)
			h.clean("412")
		})
	}
}

func (s *servedCluster) take(limit, key string, times int) {
	l, _ := s.nodes[0].Lookup(limit)
	for range times {
		l.Take(s.t.Context(), key, 1)
	}
}

func (s *servedCluster) takeInline(limit, key string, times int) {
	for range times {
		body := `{"limit":` + quoted(limit) + `,"key":` + quoted(key) + `}`
		if r, err := http.Post(s.url+"v1/take", "application/json", strings.NewReader(body)); err == nil {
			r.Body.Close()
		}
	}
}

func (h hand) underAnInlineLimit(s *servedCluster) {
	h.says("#denials tr:first-child", "user:42(inline)50")
	h.activate("#denials a")
	h.says(".explanation h3", "user:42 in 2/hdenied now")
	h.until(shown(".explanation") + " === 1 && " + shown(".explanation .block, .explanation .raise") + " === 0")
	h.until(`![...document.querySelectorAll("option")].some(e => e.value === "(inline)")`)
	h.press(kb.Escape)

	h.run(chromedp.Navigate(s.url + "?limit=(inline)"))
	h.fill("#inline-limit", "2/h"+kb.Enter)
	h.says("#found", "user:42")
}

// The filter also hides a limit in dry run, which would have denied another key more often.
func (h hand) underABan(s *servedCluster) {
	login, _ := s.nodes[0].Lookup("login")
	rules, err := middleware.New(s.nodes[0], middleware.Config{Rules: []middleware.Rule{{Name: "login",
		Limits: []middleware.RuleLimit{{Limiter: login, Key: middleware.ByIP}},
		Ban:    &middleware.Ban{After: 3, Base: 48 * time.Hour}}}})
	if err != nil {
		h.Fatal(err)
	}
	visit := func(times int) {
		for range times {
			rules.Middleware(http.NotFoundHandler()).ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/", nil))
		}
	}
	visit(4)
	h.says("#denials", "192.0.2.1login3") // cached denials go on record at the next tick, and would then be the last
	visit(54)
	s.take("trial", "guest", 100)
	h.run(chromedp.Navigate(s.url + "?find=login"))
	h.says("#denials tr:first-child", "192.0.2.1login57")
	h.until(`!document.querySelector("#denials").textContent.includes("guest")`)
	h.activate("#denials a")
	h.says(".explanation .verdict", "Banned")
	h.says(".explanation li", "by a ban. That happened 57 times")
	h.until(`!document.querySelector(".explanation").textContent.includes("passes")`)
}

func (h hand) underAParent(s *servedCluster) {
	s.take("team", "Big Shop Inc", 41)
	h.run(chromedp.Navigate(s.url + "?limit=team&keys=denied"))
	h.says("#keys", "Big Shop Inc40")
}

func (h hand) searchForPartOfAKey() {
	h.fill("#key-query", "Big Shop"+kb.Enter)
	h.says(".explanation .chip", "not in use")
	h.until(`/^Did you mean Big Shop Inc/.test(document.querySelector("#explain :is(li, .explanation)").textContent)`)
	h.until(`!document.querySelector("#explain").textContent.includes("allowed now")`)
}

func (h hand) raiseOneOfTwoRates(s *servedCluster) {
	h.run(chromedp.Navigate(s.url + "?key=acme&in=two"))
	h.activate(".explanation .raise")
	h.fill("#change-rate", "200/h"+kb.Enter)
	h.says("#change-error", "This lowers the key's quota, from 30/min")
	if saved := s.nodes[0].Overrides(""); len(saved) != 0 {
		h.Errorf("the overrides are %v, want none yet", saved)
	}
	h.fill("#change-rate", "30/min, 200/h"+kb.Enter) // a true raise needs no confirmation
	h.says("#explain-status", "Changed the quota")
}
