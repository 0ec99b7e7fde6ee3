package middleware_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/facts"
	"github.com/jatah-io/jatah/middleware"
)

// report waits for all measurements and returns the only report.
func report(t *testing.T, e *middleware.RuleSet) middleware.CandidateReport {
	t.Helper()
	synctest.Wait()
	all := e.Candidates()
	if len(all) != 1 {
		t.Fatalf("%d reports", len(all))
	}
	return all[0]
}

func TestACandidateIsMeasuredAndChangesNothing(t *testing.T) {
	for _, dry := range []bool{false, true} {
		limits := []jatah.Limit{
			{Name: "api", Rate: jatah.PerHour(100)}, {Name: "api-50", Rate: jatah.PerHour(50), DryRun: dry},
		}
		inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
			e := mustNew(t, node, oneLimit(func(u *middleware.RuleLimit) { u.Candidates = []string{"api-50"} }))
			passed := 0
			for range 120 {
				if decide(t, e, request("GET", "/", someone)).OK {
					passed++
				}
			}
			r := report(t, e)
			if passed != 100 || r != (middleware.CandidateReport{Rule: "rule-1", Limit: "api", Candidate: "api-50",
				Requests: 120, Denied: 70, DeniedLive: 20}) {
				t.Errorf("%d passed; %+v", passed, r)
			}
			got := r.String()
			if !facts.In(got, "rule-1 ... api-50 ... 58.3 % ... 120 ... api ... 16.7 %") {
				t.Errorf("it reads: %s", got)
			}
		})
	}
}

// A looser candidate shows how many denied requests would pass.
func TestALooserCandidate(t *testing.T) {
	limits := []jatah.Limit{{Name: "api", Rate: jatah.PerSecond(1)}, {Name: "api-9", Rate: jatah.PerHour(9)}}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		cfg := oneLimit(func(u *middleware.RuleLimit) {
			u.Candidates, u.Cost = []string{"api-9"}, middleware.Query("cost").Per(1, middleware.Bounds{})
		})
		cfg.Rules[0].Ban = &middleware.Ban{After: 3, Base: time.Minute}
		e := mustNew(t, node, cfg)
		for range 8 { // one passes, three are denied, four are in the ban
			decide(t, e, request("GET", "/", someone))
		}
		decide(t, e, request("GET", "/?cost=2", someone)) // in the ban too
		decide(t, e, request("GET", "/?cost=x", someone)) // what has no cost is not measured
		if r := report(t, e); r.Requests != 9 || r.Denied != 1 || r.DeniedLive != 8 || r.Missed != 0 {
			t.Errorf("%+v", r)
		}
	})
}

// The candidate is charged the request's final cost.
func TestACandidateIsSettled(t *testing.T) {
	limits := []jatah.Limit{{Name: "api", Rate: jatah.PerDay(20)}, {Name: "other", Rate: jatah.PerDay(10)}}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		e := mustNew(t, node, oneLimit(func(u *middleware.RuleLimit) {
			u.Candidates, u.Counts, u.After = []string{
				"other",
			}, middleware.Failures(), []middleware.After{
				middleware.ResponseBytes(1),
			}
		}))
		one := func(o middleware.Outcome) {
			v := e.Decide(t.Context(), e.RequestOf(request("GET", "/", someone)))
			v.Settle(t.Context(), o)
			synctest.Wait()
		}
		one(middleware.Outcome{Status: 200})
		one(middleware.Outcome{Status: 401})
		one(middleware.Outcome{Status: 401, Bytes: 4})
		if got := left(t, node, "other", "203.0.113.7"); got != 4 {
			t.Errorf("%v tokens of the candidate are left, want 10-1-5", got)
		}
		one(middleware.Outcome{Status: 200, Bytes: 12}) // into debt
		// The candidate would have denied the next request, so it does not owe for it.
		one(middleware.Outcome{Status: 200, Bytes: 1})
		if got, live := left(t, node, "other", "203.0.113.7"), left(t, node, "api", "203.0.113.7"); got != -8 ||
			live != 20-6-12-1 {
			t.Errorf("%v tokens of the candidate are left and %v of the limit", got, live)
		}
		if r := report(t, e); r.Requests != 5 || r.Denied != 1 || r.DeniedLive != 0 {
			t.Errorf("%+v", r)
		}
	})
}

func TestACandidateThatIsGoneIsMissed(t *testing.T) {
	limits := []jatah.Limit{{Name: "api", Rate: jatah.PerDay(20)}, {Name: "other", Rate: jatah.PerDay(10)}}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		e := mustNew(t, node, oneLimit(func(u *middleware.RuleLimit) { u.Candidates = []string{"other"} }))
		decide(t, e, request("GET", "/", someone))
		if r := report(t, e); r.Requests != 1 {
			t.Errorf("%+v", r)
		}
		if !node.RemoveLimit("other") {
			t.Fatal("it was not there")
		}
		if v := decide(t, e, request("GET", "/", someone)); !v.OK {
			t.Errorf("without its candidate: %+v", v)
		}
		if r := report(t, e); r.Requests != 1 || r.Missed != 1 ||
			!strings.HasSuffix(r.String(), "(1 were not measured)") {
			t.Errorf("%+v", r)
		}
	})
}

func TestWrongCandidatesAreDenied(t *testing.T) {
	limits := []jatah.Limit{
		{Name: "api", Rate: jatah.PerDay(20)}, {Name: "other", Rate: jatah.PerDay(10)},
		{Name: "open", Algorithm: jatah.Concurrency, Max: 5},
		{Name: "child", Rate: jatah.PerDay(10), Parent: "other"},
	}
	inBubble(t, limits, func(t *testing.T, node *jatah.Node) {
		for want, names := range map[string][]string{
			"not defined": {"none"}, "decides": {"api"}, "twice": {"other", "other"}, "in flight": {"open"},
			"parent": {"child"},
		} {
			_, err := middleware.New(node, oneLimit(func(u *middleware.RuleLimit) { u.Candidates = names }))
			if !errors.Is(err, middleware.ErrConfig) || !strings.Contains(err.Error(), want) {
				t.Errorf("%v: %v", names, err)
			}
		}
		_, err := middleware.New(node, middleware.Config{Rules: []middleware.Rule{
			{
				Limits: []middleware.RuleLimit{
					{Limit: "open", Key: []middleware.KeyPart{middleware.ByIP}, Candidates: []string{"other"}},
				},
			},
		}})
		if !errors.Is(err, middleware.ErrConfig) {
			t.Errorf("beside a limit of permits: %v", err)
		}
	})
}

func TestAnotherVariantOfTheLiveLimitIsNoCandidate(t *testing.T) {
	inBubble(t, nil, func(t *testing.T, node *jatah.Node) {
		for candidate, want := range map[string]error{"4/h": nil, "5/60m": middleware.ErrConfig} {
			_, err := middleware.New(node,
				oneLimit(func(u *middleware.RuleLimit) { u.Limit, u.Candidates = "5/h", []string{candidate} }))
			if !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", candidate, err, want)
			}
		}
	})
}
