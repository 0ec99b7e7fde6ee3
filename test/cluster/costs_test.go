package clustertest

import (
	"errors"
	"strings"
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/substr"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func TestCostOfARoute(t *testing.T) {
	costs := map[string]int64{"/export": 100, "/search/*": 5, "/search/deep/*": 20, "/search/deep/free": 0, "/v1*": 2}
	withDefault := map[string]int64{"*": 7, "/health": 0}
	for _, c := range []struct {
		costs map[string]int64
		route string
		want  int64
	}{
		{nil, "/export", 1},
		{nil, "", 1},
		{costs, "/export", 100},
		{costs, "/export/", 1}, // not the same
		{costs, "/EXPORT", 1},
		{costs, "/search", 1}, // nothing after the slash, and no slash
		{costs, "/search/", 5},
		{costs, "/search/a", 5},
		{costs, "/search/a/b", 5},
		{costs, "/search/deep", 5},
		{costs, "/search/deep/a", 20},     // the longest
		{costs, "/search/deep/free", 0},   // exactly this
		{costs, "/search/deep/free/", 20}, // not exactly
		{costs, "/v1", 2},
		{costs, "/v10/x", 2},
		{costs, "/v", 1},
		{costs, "", 1},
		{withDefault, "/anything", 7},
		{withDefault, "", 7},
		{withDefault, "/health", 0},
	} {
		alone(t, jatah.Limit{Name: "api", Rate: jatah.PerSecond(1), Burst: 100, Costs: c.costs},
			func(t *testing.T, _ *jatah.Node, l *jatah.Limiter) {
				if got := internal(l).Cost(c.route); got != c.want {
					t.Errorf("%v: %q costs %d, want %d", c.costs, c.route, got, c.want)
				}
			})
	}
}

func TestCostsAreChecked(t *testing.T) {
	limit := jatah.Limit{Name: "api", Rate: jatah.PerSecond(10)}
	for _, c := range []struct {
		route string
		cost  int64
		want  string // part of the error; "": none
	}{
		{"/a", 10, ""}, {"/a", 0, ""}, {"*", 1, ""}, {"GET /a/{id}", 3, ""}, {"/ä*", 3, ""},
		{"/a", -1, `"/a" ... -1 ... 0`},
		// the burst is that of the rate
		{"/a", 11, `"/a" ... 11 ... burst 10`},
		{"", 1, `"*"`},
		{"/a/*/b", 1, `"/a/*/b" ... wildcard`},
		{"/a/**", 1, `"/a/**" ... wildcard`},
		{"/" + strings.Repeat("a", 1024), 1, "1024"},
	} {
		limit.Costs = map[string]int64{c.route: c.cost, "/fine": 1}
		err := limit.Validate()
		if c.want == "" {
			expect.Is(t, c.route, err, nil)
		} else if !errors.Is(err, jatah.ErrInvalidLimit) || !substr.InOrder(err.Error(), c.want) {
			t.Errorf("%.20q at a cost of %d: got %v, want ErrInvalidLimit with %q", c.route, c.cost, err, c.want)
		}
	}
	off := jatah.Limit{Name: "off", Rate: jatah.PerSecond(0), Costs: map[string]int64{"/a": 5}}
	if err := off.Validate(); err != nil {
		t.Errorf("a limit that denies everything cannot name costs: %v", err)
	}
}

// A limit copies its costs. It ignores later changes of the caller's map, and follows a new definition.
func TestCostsBelongToTheDefinition(t *testing.T) {
	costs := map[string]int64{"/a": 5}
	limit := jatah.Limit{Name: "api", Rate: jatah.PerSecond(10), Costs: costs}
	alone(t, limit, func(t *testing.T, n *jatah.Node, l *jatah.Limiter) {
		costs["/a"] = 6
		if got := internal(l).Cost("/a"); got != 5 {
			t.Errorf("the cost is %d after the caller's map changed, want 5", got)
		}
		if got := l.Limit().Costs["/a"]; got != 5 {
			t.Errorf("the definition shows %d, want 5", got)
		}
		limit.Costs = map[string]int64{"/a": 11}
		if _, err := testnode.Define(n, limit); !errors.Is(err, jatah.ErrInvalidLimit) {
			t.Errorf("%v; want ErrInvalidLimit", err)
		}
		limit.Costs = map[string]int64{"/a": 7}
		testnode.Limit(t, n, limit)
		if got, shown := internal(l).Cost("/a"), n.Limits()[0].Costs["/a"]; got != 7 || shown != 7 {
			t.Errorf("after the new definition the cost is %d and shown as %d, want 7", got, shown)
		}
	})
}

func TestLimitsAreEqual(t *testing.T) {
	a := spec.Spec{Name: "api", Rate: jatah.PerSecond(10), Burst: 20, Costs: map[string]int64{"/a": 5}}
	for _, c := range []struct {
		name   string
		change func(l *spec.Spec)
		want   bool
	}{
		{"itself", func(*spec.Spec) {}, true},
		{"another map of the same costs", func(l *spec.Spec) { l.Costs = map[string]int64{"/a": 5} }, true},
		{"another cost", func(l *spec.Spec) { l.Costs = map[string]int64{"/a": 6} }, false},
		{"no costs", func(l *spec.Spec) { l.Costs = nil }, false},
		{"another burst", func(l *spec.Spec) { l.Burst = 21 }, false},
		{"another fallback", func(l *spec.Spec) { l.Fallback = jatah.FallbackDeny }, false},
	} {
		b := a
		c.change(&b)
		if a.Equal(b) != c.want || b.Equal(a) != c.want {
			t.Errorf("%s: %v, want %v", c.name, a.Equal(b), c.want)
		}
	}
	none, empty := spec.Spec{Name: "api"}, spec.Spec{Name: "api", Costs: map[string]int64{}}
	if !none.Equal(empty) || !empty.Equal(none) {
		t.Error("no costs and an empty map are different")
	}
}

// A rate that was forgotten must not deny everybody.
func TestAMissingRateIsAnError(t *testing.T) {
	for _, l := range []jatah.Limit{
		{Name: "api", Burst: 20},
		{Name: "api", Algorithm: jatah.FixedWindow},
	} {
		expect.ErrorSays(t, "Validate", l.Validate(), jatah.ErrInvalidLimit, "rate ... missing")
	}
}
