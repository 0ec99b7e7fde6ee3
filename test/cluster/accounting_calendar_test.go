package cluster_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// The clock of a bubble starts on 1 January 2000, which is a leap year.
func midnightOf(month time.Month, day int) time.Time {
	return time.Date(2000, month, day, 0, 0, 0, 0, time.UTC)
}

// monthlyTokens returns a calendar quota with plans.
func monthlyTokens() jatah.Limit {
	return jatah.Limit{Name: "tokens", Rate: limittest.Monthly(1000), Algorithm: jatah.FixedWindow, Calendar: "month",
		Plans: map[string]jatah.Quota{"pro": {Rate: limittest.Monthly(5000)}, "big": {Rate: limittest.Monthly(9000)}}}
}

// wantMonth checks what is left of a key, and when its month ends.
func wantMonth(t *testing.T, what string, left int64, reset time.Duration, wantLeft int64, wantEnd time.Time) {
	t.Helper()
	if end := time.Now().Add(reset); left != wantLeft || end.Sub(wantEnd).Abs() > time.Second {
		t.Errorf("%s: %d are left until %v, want %d until %v", what, left, end.UTC(), wantLeft, wantEnd)
	}
}

func TestAnOverrideReplacesThePlanAndTheQuotaOfARequest(t *testing.T) {
	raise, own := jatah.Override{Rate: limittest.Monthly(2000)}, jatah.Quota{Rate: limittest.Monthly(7000)}
	cases := []struct {
		plan     string
		quota    jatah.Quota // of the request
		override jatah.Override
		limit    int64
	}{
		{"", jatah.Quota{}, raise, 2000},
		{"pro", jatah.Quota{}, raise, 2000},
		{"pro", own, raise, 2000},
		{"", own, jatah.Override{Plan: "big"}, 9000},
		{"", jatah.Quota{}, jatah.Override{Plan: "pro"}, 5000},
	}
	simulate(t, func(t *testing.T) {
		limit := monthlyTokens()
		limit.Mode = jatah.Strict // so that each balance is exact at once
		for i, c := range cases {
			c.override.Key = fmt.Sprint("defined", i)
			limit.Overrides = append(limit.Overrides, c.override)
		}
		nodes := threeNodes(t, limit).Nodes()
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
					state, _ := root.Peek(t.Context(), key) // it names no plan, and must change nothing
					wantMonth(t, "a look at "+key, state.Remaining, state.ResetAfter, left, midnightOf(2, 1))
					left -= 10
					d := at(node).Take(t.Context(), key, 10)
					wantMonth(t, "a take of "+key, d.Remaining, d.ResetAfter, left, midnightOf(2, 1))
				}
				at(nodes[1]).Take(t.Context(), key, 400)
				d := at(nodes[2]).Refund(t.Context(), key, 250)
				wantMonth(t, "a refund of "+key, d.Remaining, d.ResetAfter, left-150, midnightOf(2, 1))
			}
		}
	})
}

func TestMonthsAndOverridesOutliveRestarts(t *testing.T) {
	simulate(t, func(t *testing.T) {
		time.Sleep(time.Until(midnightOf(3, 12)))
		cfg := testnode.Config{Node: "n", StateDir: t.TempDir(), Limits: []jatah.Limit{monthlyTokens()}}
		node := testnode.Start(t, cfg)
		take := func(what string, left int64, end time.Time) {
			t.Helper()
			d := limittest.Resolve(node, "tokens").Take(t.Context(), "acme:u", 100)
			wantMonth(t, what, d.Remaining, d.ResetAfter, left, end)
		}
		restartAt := func(at time.Time) {
			node.Close()
			time.Sleep(time.Until(at))
			node = testnode.Start(t, cfg)
		}
		take("the first month", 900, midnightOf(4, 1))
		restartAt(midnightOf(4, 1))
		take("the month after that", 900, midnightOf(5, 1))
		limittest.SetOverride(t, node, "tokens", jatah.Override{Key: "acme:u", Rate: limittest.Monthly(2000)})
		limittest.SetOverride(t, node, "tokens", jatah.Override{Key: "acme:u", Rate: limittest.Monthly(3000)})
		restartAt(midnightOf(4, 21))
		take("a raise that has replaced another", 2800, midnightOf(5, 1))

		limittest.SetOverride(t, node, "tokens",
			jatah.Override{Key: "acme:u", Rate: limittest.Monthly(1100), Until: time.Now().Add(time.Minute)})
		if d := limittest.Resolve(node, "tokens").Take(t.Context(), "acme:u", 1000); d.OK || d.RetryAfter != time.Minute {
			t.Errorf("a wait must end with the override: %+v", d)
		}
		time.Sleep(time.Minute)
		take("under the permanent override again", 2700, midnightOf(5, 1))
	})
}

func TestABlockLeavesTheOverrideInPlace(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	for _, size := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			nodes := testnode.StartCluster(t, size, testnode.Config{Limits: []jatah.Limit{monthlyTokens()}}).Nodes()
			l, _ := nodes[size-1].Lookup("tokens")
			pro, _ := l.Plan("pro")
			// Each key has 5000 a month: by its override, by that of a prefix, and by its plan.
			limittest.SetOverride(t, nodes[0], "tokens",
				jatah.Override{Key: "acme", Rate: limittest.Monthly(5000)},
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
				expect.Equal(t, what+": blocked", l.Take(t.Context(), key, 1).Blocked, true)
				time.Sleep(3 * time.Second)
				state, _ := l.Peek(t.Context(), key)
				wantMonth(t, what, state.Remaining, state.ResetAfter, 2000, midnightOf(2, 1))
				limittest.WantOK(t, what+" after the block", c.caller.Take(t.Context(), key, 2000))
			}
		})
	}
}
