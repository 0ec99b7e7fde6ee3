package accounting

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// The clock of a bubble starts on 1 January 2000, which is a leap year.
func midnightOf(month time.Month, day int) time.Time {
	return time.Date(2000, month, day, 0, 0, 0, 0, time.UTC)
}

func billedOn(day int) jatah.Limit {
	return jatah.Limit{Name: "tokens", Rate: limittest.Monthly(1000), Algorithm: jatah.FixedWindow, Calendar: "month",
		BillingDay: day, Plans: map[string]jatah.Plan{
			"pro":  {Rate: limittest.Monthly(5000), BillingDay: 20},
			"big":  {Rate: limittest.Monthly(9000)},
			"late": {BillingDay: 25},
		}}
}

// wantMonth checks what is left of a key, and when its month ends.
func wantMonth(t *testing.T, what string, left int64, reset time.Duration, wantLeft int64, wantEnd time.Time) {
	t.Helper()
	if end := time.Now().Add(reset); left != wantLeft || end.Sub(wantEnd).Abs() > time.Second {
		t.Errorf("%s: %d are left until %v, want %d until %v", what, left, end.UTC(), wantLeft, wantEnd)
	}
}

func TestAKeyGetsItsQuotaAndItsBillingDayApart(t *testing.T) {
	raise := jatah.Override{Rate: limittest.Monthly(2000)}
	cases := []struct {
		plan     string
		quota    jatah.Plan // of the request
		override jatah.Override
		limit    int64
		day      int
	}{
		{"", jatah.Plan{}, raise, 2000, 10},
		{"pro", jatah.Plan{}, raise, 2000, 20},
		{"late", jatah.Plan{}, raise, 2000, 25},
		{"pro", jatah.Plan{Rate: limittest.Monthly(7000)}, raise, 2000, 20},
		{"pro", jatah.Plan{BillingDay: 7}, raise, 2000, 7},
		{"", jatah.Plan{BillingDay: 7}, jatah.Override{Plan: "big"}, 9000, 7},
		{"", jatah.Plan{BillingDay: 7}, jatah.Override{Plan: "pro"}, 5000, 20},
		{"", jatah.Plan{}, jatah.Override{Plan: "pro", BillingDay: 3}, 5000, 3},
		{"pro", jatah.Plan{}, jatah.Override{Rate: limittest.Monthly(2000), BillingDay: 3}, 2000, 3},
		{"", jatah.Plan{}, jatah.Override{BillingDay: 3}, 1000, 3},
		{"pro", jatah.Plan{}, jatah.Override{BillingDay: 3}, 5000, 3},
		{"", jatah.Plan{Rate: limittest.Monthly(7000), BillingDay: 7}, jatah.Override{BillingDay: 3}, 7000, 3},
	}
	synctest.Test(t, func(t *testing.T) {
		limit := billedOn(10)
		for i, c := range cases {
			c.override.Key = fmt.Sprint("defined", i)
			limit.Overrides = append(limit.Overrides, c.override)
		}
		nodes := testnode.StartCluster(t, 3, jatah.Config{Limits: []jatah.Limit{limit}}).Nodes()
		for i, c := range cases {
			at := func(node *jatah.Node) *jatah.Limiter {
				return limittest.With(t, limittest.Plan(t, limittest.Resolve(node, "tokens"), c.plan), c.quota)
			}
			keys := []string{fmt.Sprint("defined", i), fmt.Sprint("live", i)}
			c.override.Key = keys[1]
			limittest.SetOverride(t, nodes[1], "tokens", c.override)
			for _, key := range keys {
				at(nodes[0]).Take(t.Context(), key, 100)
				left := c.limit - 100
				for _, node := range nodes {
					root, _ := node.Lookup("tokens")
					state, _ := root.Peek(t.Context(), key) // it names no plan, and must not move the month
					wantMonth(t, "a look at "+key, state.Remaining, state.ResetAfter, left, midnightOf(1, c.day))
					left -= 10
					d := at(node).Take(t.Context(), key, 10)
					wantMonth(t, "a take of "+key, d.Remaining, d.ResetAfter, left, midnightOf(1, c.day))
				}
				held, _ := at(nodes[1]).Reserve(t.Context(), key, 400, 0)
				elsewhere, err := nodes[2].Reservation(held.ID())
				if err != nil {
					t.Fatal(err)
				}
				d := elsewhere.Commit(t.Context(), 150).Decisions[0]
				wantMonth(t, "a commit of "+key, d.Remaining, d.ResetAfter, left-150, midnightOf(1, c.day))
			}
		}
	})
}

// A month that has begun keeps its end. The next one ends on the billing day that the key has by then.
func TestABillingDayChangesInTheMiddleOfAMonth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(midnightOf(3, 12)))
		cfg := jatah.Config{Node: "n", StateDir: t.TempDir()}
		node := testnode.Start(t, cfg)
		l := testnode.Limit(t, node, billedOn(1))
		take := func(what string, left int64, end time.Time) {
			t.Helper()
			d := l.Take(t.Context(), "acme:u", 100)
			wantMonth(t, what, d.Remaining, d.ResetAfter, left, end)
		}
		restartAt := func(at time.Time) {
			node.Close()
			time.Sleep(time.Until(at))
			cfg.Limits = []jatah.Limit{billedOn(15)}
			node = testnode.Start(t, cfg)
			l, _ = node.Lookup("tokens")
		}
		take("day 1", 900, midnightOf(4, 1))
		l = testnode.Limit(t, node, billedOn(15))
		take("a new day of the limit", 800, midnightOf(4, 1))
		restartAt(midnightOf(4, 1))
		take("the month after that", 900, midnightOf(4, 15))
		limittest.SetOverride(t, node, "tokens", jatah.Override{Prefix: "acme:", BillingDay: 20})
		take("the day of a prefix", 800, midnightOf(4, 15))
		limittest.SetOverride(t, node, "tokens", jatah.Override{Key: "acme:u", Rate: limittest.Monthly(2000)})
		restartAt(midnightOf(4, 15))
		take("a raise under the prefix", 1900, midnightOf(4, 20))
		limittest.SetOverride(t, node, "tokens", jatah.Override{Key: "acme:u", Rate: limittest.Monthly(2000), BillingDay: 31})
		limittest.SetOverride(t, node, "tokens", jatah.Override{Key: "acme:u", Rate: limittest.Monthly(3000)})
		restartAt(midnightOf(4, 20))
		take("a raise that replaces an override with a day", 2900, midnightOf(4, 30))
		restartAt(midnightOf(4, 21))
		take("after a restart", 2800, midnightOf(4, 30))

		limittest.SetOverride(t, node, "tokens",
			jatah.Override{Key: "acme:u", BillingDay: 29, Until: time.Now().Add(time.Minute)})
		if d := l.Take(t.Context(), "acme:u", 1000); d.OK || d.RetryAfter != time.Minute {
			t.Errorf("a wait must end with the override that gives the day: %+v", d)
		}
		time.Sleep(time.Minute)
		take("after the end of the override", 700, midnightOf(4, 30))
	})
}

func TestABlockLeavesTheOverrideInPlace(t *testing.T) {
	for _, size := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			nodes := testnode.StartCluster(t, size, jatah.Config{Limits: []jatah.Limit{billedOn(10)}}).Nodes()
			l, _ := nodes[size-1].Lookup("tokens")
			pro, _ := l.Plan("pro")
			// Each key has 5000 a month from the 20th: by its override, by that of a prefix, and by its plan.
			limittest.SetOverride(t, nodes[0], "tokens",
				jatah.Override{Key: "acme", Rate: limittest.Monthly(5000), BillingDay: 20},
				jatah.Override{Prefix: "b", Plan: "pro"})
			for key, c := range map[string]struct {
				caller *jatah.Limiter
				block  jatah.Override
			}{
				"acme": {l, jatah.Override{Key: "acme"}},
				"bob":  {l, jatah.Override{Prefix: "b"}},
				"eve":  {pro, jatah.Override{Key: "eve"}},
			} {
				what := fmt.Sprintf("%s on %d nodes", key, size)
				c.caller.Take(t.Context(), key, 3000)
				c.block.Block, c.block.Until = true, time.Now().Add(time.Second)
				limittest.SetOverride(t, nodes[0], "tokens", c.block)
				if d := l.Take(t.Context(), key, 1); !d.Blocked {
					t.Errorf("%s: got %v, want blocked", what, d)
				}
				time.Sleep(3 * time.Second)
				state, _ := l.Peek(t.Context(), key)
				wantMonth(t, what, state.Remaining, state.ResetAfter, 2000, midnightOf(1, 20))
				if d := c.caller.Take(t.Context(), key, 2000); !d.OK {
					t.Errorf("%s after the block: got %v, want allowed", what, d)
				}
			}
		})
	}
}

func TestABadBillingDayIsAnError(t *testing.T) {
	daily := jatah.Limit{Name: "daily", Rate: jatah.PerDay(10), Algorithm: jatah.FixedWindow, Calendar: "day"}
	inPlan, inOverride := billedOn(1), daily
	inPlan.Plans["pro"] = jatah.Plan{BillingDay: 32}
	inOverride.Overrides = []jatah.Override{{Key: "u", BillingDay: 2}}
	for _, limit := range []jatah.Limit{billedOn(32), billedOn(-1), inPlan, inOverride} {
		expect.Is(t, fmt.Sprintf("Validate(%+v)", limit), limit.Validate(), jatah.ErrInvalidLimit)
	}
	node := testnode.Start(t, jatah.Config{}, billedOn(1), daily)
	for limit, overrides := range map[string][]jatah.Override{
		"tokens": {{BillingDay: 32}, {BillingDay: -1, Plan: "pro"}, {BillingDay: 2, Block: true}},
		"daily":  {{BillingDay: 2}, {BillingDay: 2, Rate: jatah.PerDay(20)}},
	} {
		for _, o := range overrides {
			o.Key = "u"
			expect.Is(t, fmt.Sprintf("%s with %+v", limit, o), node.SetOverride(t.Context(), limit, o), jatah.ErrInvalid)
		}
	}
}
