package middleware_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/middleware"
)

// seen responds with the value of a request header.
func seen(name string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Seen", strings.Join(r.Header.Values(name), "+"))
	})
}

func TestASoftLimitBeforeDenial(t *testing.T) {
	limits := []jatah.Limit{{Name: "login", Rate: jatah.PerMinute(10)}, {Name: "daily", Rate: jatah.PerDay(1000)}}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		e := mustNew(t, node, middleware.Config{Rules: []middleware.Rule{
			{
				Name: "login",
				When: []middleware.Condition{middleware.Path("/login")},
				Limits: []middleware.RuleLimit{
					forAll("login"),
					forAll("daily"),
				},
				SoftLimit: 0.7,
			},
			{Name: "exempt", When: []middleware.Condition{middleware.Path("/exempt")}},
		}})
		h := e.Middleware(seen("Jatah-Soft"))
		for i := 1; i <= 12; i++ {
			w := httptest.NewRecorder()
			r := request("POST", "/login", someone, "Jatah-Soft", "made up")
			h.ServeHTTP(w, r)
			want := ""
			if i >= 7 && i <= 10 { // 70 % of 10; then denied
				want = "login"
			}
			if got := w.Header().Get("Jatah-Soft"); got != want || w.Header().Get("Seen") != want ||
				(w.Code == 429) != (i > 10) {
				t.Errorf("request %d: status %d, header %q, the handler saw %q, want %q",
					i, w.Code, got, w.Header().Get("Seen"), want)
			}
			if r.Header.Get("Jatah-Soft") != "made up" {
				t.Error("the request of the caller was changed")
			}
		}
		if s := e.Stats()[0]; s.Soft != 4 || s.Admitted != 10 {
			t.Errorf("counters %+v, want 4 soft", s)
		}
		for _, path := range []string{"/exempt", "/none"} { // what is made up is believed nowhere
			w := httptest.NewRecorder()
			h.ServeHTTP(w, request("GET", path, someone, "Jatah-Soft", "made up"))
			if got := w.Header().Get("Seen"); got != "" || w.Code != 200 {
				t.Errorf("%s: the handler saw %q", path, got)
			}
		}
		time.Sleep(time.Minute) // it ends by itself
		w := httptest.NewRecorder()
		h.ServeHTTP(w, request("POST", "/login", someone))
		if w.Code != 200 || w.Header()["Jatah-Soft"] != nil {
			t.Errorf("a minute later: %d, %v", w.Code, w.Header()["Jatah-Soft"])
		}
	})
}

func TestASoftLimitInDryRunIsOnlyCounted(t *testing.T) {
	inBubble(t, []jatah.Limit{{Name: "api", Rate: jatah.PerMinute(4)}}, func(t *testing.T, node *jatah.Node) {
		e := mustNew(t, node, middleware.Config{Rules: []middleware.Rule{
			{
				DryRun:    true,
				Limits:    []middleware.RuleLimit{forAll("api")},
				SoftLimit: 0.5,
			},
		}})
		for range 4 {
			w := httptest.NewRecorder()
			e.Middleware(seen("Jatah-Soft")).ServeHTTP(w, request("GET", "/", someone, "Jatah-Soft", "made up"))
			if w.Header().Get("Seen") != "" || w.Header().Get("Jatah-Soft") != "" {
				t.Errorf("headers %v", w.Header())
			}
		}
		if s := e.Stats()[0]; s.Soft != 3 {
			t.Errorf("counters %+v, want 3 soft", s)
		}
	})
}

func TestALimitInDryRunNeitherWarnsNorHidesAnEnforcedOne(t *testing.T) {
	limits := []jatah.Limit{{Name: "dry", Rate: jatah.PerDay(1), DryRun: true}, {Name: "api", Rate: jatah.PerDay(50)}}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		e := mustNew(t, node, middleware.Config{Rules: []middleware.Rule{
			{Limits: []middleware.RuleLimit{forAll("dry"), forAll("api")}, SoftLimit: 0.5},
		}})
		w := httptest.NewRecorder()
		e.Middleware(seen(middleware.SoftHeader)).ServeHTTP(w, request("GET", "/", someone))
		if w.Header().Get("Seen") != "" || w.Header().Get("X-RateLimit-Remaining") != "49" {
			t.Errorf("headers %v, want no warning and 49 left", w.Header())
		}
	})
}
