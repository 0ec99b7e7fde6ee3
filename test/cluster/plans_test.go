package clustertest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/convert"
	"github.com/jatah-io/jatah/internal/node"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// planned is a limit of 10 at once and 10 a second, twice that in plan pro, and 4 at once in plan free.
func planned() jatah.Limit {
	return jatah.Limit{Name: "api", Rate: jatah.PerSecond(10), Burst: 10, Algorithm: jatah.TokenBucket,
		Costs: map[string]int64{"/export": 15},
		Plans: map[string]jatah.Plan{"pro": {Rate: jatah.PerSecond(20), Burst: 20},
			"free": {Rate: jatah.PerSecond(1), Burst: 4}},
		Overrides: []jatah.Override{{Key: "vip", Plan: "pro"}, {Prefix: "in:", Rate: jatah.PerSecond(100), Burst: 50},
			{Key: "in:x"}}}
}

func TestForIsWhatHoldsForAKey(t *testing.T) {
	alone(t, planned(), func(t *testing.T, n *jatah.Node, api *jatah.Limiter) {
		for _, c := range []struct {
			named, key, plan string
			burst            int64
		}{
			{"", "u", "", 10}, {"pro", "u", "pro", 20}, {"free", "u", "free", 4},
			{"", "vip", "pro", 20}, {"free", "vip", "pro", 20}, {"pro", "in:a", "", 50}, {"pro", "in:x", "", 10},
		} {
			l := plan(t, api, c.named)
			got := internal(l).LimitFor(c.key)
			what := fmt.Sprintf("key %q under plan %q", c.key, c.named)
			expect.Has(t, what, got,
				expect.Values{"Name": "api", "Plan": c.plan, "Burst": c.burst, "Plans": nil, "Overrides": nil})
			expect.Equal(t, what+": cost", internal(l).Cost("/export"), 15)
			expect.Has(t, what+": a take above the burst", l.Take(t.Context(), c.key, c.burst+1),
				expect.Values{"OK": false, "RetryAfter": jatah.Never, "Remaining": c.burst})
			expect.Has(t, what+": Peek", peek(t, l, c.key), expect.Values{"Plan": c.plan, "Burst": c.burst})
		}
		if same := plan(t, plan(t, api, "pro"), ""); same != api {
			t.Error("no plan of a plan is not the limit")
		}
		if plan(t, plan(t, api, "pro"), "free") != plan(t, api, "free") {
			t.Error("a plan asked for by another is another")
		}
		less := planned()
		delete(less.Plans, "free")
		pro, free := plan(t, api, "pro"), plan(t, api, "free")
		testnode.Limit(t, n, less)
		if _, err := api.Plan("free"); !errors.Is(err, spec.ErrUnknownPlan) {
			t.Errorf("a plan that was removed: got %v, want ErrUnknownPlan", err)
		}
		wantOK(t, "a handle on a plan that was removed has the limit's quota", free.Take(t.Context(), "z", 10))
		if plan(t, api, "pro") != pro {
			t.Error("a new definition gives a new handle")
		}
	})
}

func TestCostsHoldForPlans(t *testing.T) {
	alone(t, planned(), func(t *testing.T, n *jatah.Node, api *jatah.Limiter) {
		pro := plan(t, api, "pro")
		if c := internal(pro).Cost("/export"); c != 15 || internal(api).Cost("/export") != 15 {
			t.Fatalf("costs %d", c)
		}
		if d := api.Take(t.Context(), "u", internal(api).Cost("/export")); d.OK || d.RetryAfter != jatah.Never {
			t.Errorf("15 of 10: %+v", d)
		}
		wantAllowed(t, "15 of 20", pro.Take(t.Context(), "u", internal(pro).Cost("/export")), 5)
		more := planned()
		more.Costs = map[string]int64{"/export": 18}
		if _, err := testnode.Define(n, more); err != nil || internal(pro).Cost("/export") != 18 {
			t.Errorf("a cost that changed: %d, %v", internal(pro).Cost("/export"), err)
		}
		more.Costs = map[string]int64{"/export": 51} // above the override's 50 too
		if _, err := testnode.Define(n, more); !errors.Is(err, jatah.ErrInvalidLimit) {
			t.Errorf("a cost that no plan lets pass: got %v, want ErrInvalidLimit", err)
		}
	})
	several := jatah.Limit{Name: "api", Rates: []jatah.Rate{jatah.PerSecond(5), jatah.PerHour(90)},
		Costs: map[string]int64{"/a": 6}}
	expect.Is(t, "a cost above the least of several rates", several.Validate(), jatah.ErrInvalidLimit)
}

// Waiters pass in order at the rate of their plan, or of the limit if they have none. Deadlines use the same rate.
func TestWaitsUnderAPlan(t *testing.T) {
	alone(t, planned(), func(t *testing.T, n *jatah.Node, api *jatah.Limiter) {
		pro, free := plan(t, api, "pro"), plan(t, api, "free")
		begin := time.Now()
		for range 60 {
			if err := pro.Wait(t.Context(), "u", 1).Err; err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(begin).Round(ms(1)); took != 2*time.Second {
			t.Errorf("60 of 20 and 20 a second took %v, want 2 s", took)
		}
		// The plan of the last request applies, and the key has used more than the 4 tokens of plan free.
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := free.Wait(ctx, "u", 1).Err; !errors.Is(err, jatah.ErrDeadline) {
			t.Errorf("after a downgrade: %v, want the deadline", err)
		}
		expect.Is(t, "5 of 4", free.Wait(t.Context(), "u", 5).Err, jatah.ErrImpossible)
		if err := free.Wait(t.Context(), "vip", 20).Err; err != nil {
			t.Errorf("20 of 20, by override: %v", err)
		}
		begin = time.Now()
		if err := free.Wait(t.Context(), "vip", 5).Err; err != nil || time.Since(begin).Round(ms(1)) != ms(250) {
			t.Errorf("5 more: after %v, %v", time.Since(begin), err)
		}
	})
}

// A refund on the limit wakes the waiters of its plans. Closing the limit ends their waits.
func TestWaitersUnderAPlanAreWoken(t *testing.T) {
	l := planned()
	l.Plans["pro"] = jatah.Plan{Rate: jatah.PerDay(1), Burst: 20}
	alone(t, l, func(t *testing.T, n *jatah.Node, api *jatah.Limiter) {
		pro := plan(t, api, "pro")
		wantOK(t, "the burst", pro.Take(t.Context(), "u", 20))
		var all sync.WaitGroup
		begin := time.Now()
		all.Go(func() {
			if err := pro.Wait(t.Context(), "u", 2).Err; err != nil || time.Since(begin) > ms(301) {
				t.Errorf("%v after %v", err, time.Since(begin))
			}
		})
		time.Sleep(ms(300)) // its next try would be at 1 s
		api.Refund(t.Context(), "u", 2)
		all.Wait()
		all.Go(func() {
			if err := pro.Wait(t.Context(), "u", 2).Err; !errors.Is(err, jatah.ErrUnknownLimit) {
				t.Errorf("%v, want ErrUnknownLimit", err)
			}
		})
		time.Sleep(ms(300))
		testnode.Remove(n, "api")
		all.Wait()
		if q := internal(pro).Handle().WaitedKeys(); q != 0 {
			t.Errorf("%d queues are left", q)
		}
	})
}

// A take under a plan of a limit with a parent is charged to both, and denied by either.
func TestPlansUnderAParent(t *testing.T) {
	alone(t, jatah.Limit{Name: "total", Rate: jatah.PerDay(1), Burst: 30},
		func(t *testing.T, n *jatah.Node, total *jatah.Limiter) {
			l := planned()
			l.Parent = "total"
			api := testnode.Limit(t, n, l)
			ctx, pro := t.Context(), plan(t, api, "pro")
			wantAllowed(t, "10 of 10", api.Take(ctx, "u", 10), 0)
			wantAllowed(t, "10 more of 20", pro.Take(ctx, "u", 10), 0)
			wantDenied(t, "11 of 20 under 10 of 30", pro.Take(ctx, "v", 11), 10)
			r := n.TakeAll(ctx, []jatah.Request{{Limiter: plan(t, api, "free"), Key: "w", Cost: 5},
				{Limiter: pro, Key: "v", Cost: 1}})
			expect.Has(t, "5 of 4 in a take-all", r, expect.Values{"OK": false, "Violated": []string{"api"}})
			if r := n.TakeAll(ctx, []jatah.Request{{Limiter: plan(t, limiterAt(n, "api"), "free"), Key: "w", Cost: 4},
				{Limiter: pro, Key: "v", Cost: 6}}); !r.OK {
				t.Errorf("4 of 4 and 6 of 20 under 10: %+v", r)
			}
			wantAllowed(t, "a refund goes to both", pro.Refund(ctx, "v", 6), 6)
			short, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			if err := pro.Wait(short, "v", 7).Err; err == nil {
				t.Error("waited for 7 of the 6 that the parent has left today")
			}
			if d := pro.Wait(short, "v", 6); d.Err != nil || d.Remaining != 0 {
				t.Errorf("6 of 6: %+v, %v", d, d.Err)
			}
			wantLeft(t, total, "total", 0)
		})
}

// Switching to a plan with another window and back would refill the quota, so no way in accepts such a plan.
func TestAPlanChangeDoesNotRefillAWindow(t *testing.T) {
	const advice = "this limit counts per day; 10/h is 240/day"
	for _, algorithm := range []jatah.Algorithm{
		jatah.FixedWindow, jatah.AnchoredWindow, jatah.SlidingWindow, jatah.SlidingLog,
	} {
		limit := jatah.Limit{Name: "q", Algorithm: algorithm, Rate: jatah.PerDay(1000)}
		hourly := jatah.Plan{Rate: jatah.PerHour(10)}
		override := jatah.Override{Key: "k", Rate: hourly.Rate}
		withPlan, withOverride := limit, limit
		withPlan.Plans = map[string]jatah.Plan{"free": hourly}
		withOverride.Overrides = []jatah.Override{override}
		alone(t, limit, func(t *testing.T, n *jatah.Node, l *jatah.Limiter) {
			_, inRequest := l.With(hourly)
			for way, err := range map[string]error{
				"plan":             node.CheckLimits(convert.Spec(withPlan)),
				"defined override": node.CheckLimits(convert.Spec(withOverride)),
				"override":         n.SetOverride(t.Context(), "q", override),
				"request":          inRequest,
			} {
				if err == nil || !strings.Contains(err.Error(), advice) {
					t.Errorf("%s, %s: %v, want %q", algorithm, way, err, advice)
				}
			}
		})
	}
}

// A key has used its 30 for the day. An override that names one rate must leave the other rate, and all usage, alone.
func TestAnOverrideOfOneRateKeepsTheOthers(t *testing.T) {
	limit := jatah.Limit{Name: "q", Rates: []jatah.Rate{jatah.PerSecond(10), jatah.PerDay(30)}}
	for _, c := range []struct {
		rate  jatah.Rate
		lasts time.Duration
		want  int
	}{{jatah.PerDay(35), time.Hour, 5}, {jatah.PerSecond(20), 2 * time.Second, 0}} {
		alone(t, limit, func(t *testing.T, n *jatah.Node, l *jatah.Limiter) {
			slowly := func() (passed int) {
				for range 5 {
					passed += drain(l, "k")
					time.Sleep(time.Second)
				}
				return passed
			}
			slowly()
			override := jatah.Override{Key: "k", Rate: c.rate, Until: time.Now().Add(c.lasts)}
			setOverride(t, n, "q", override)
			if passed := slowly(); passed != c.want {
				t.Errorf("override %v: %d more passed, want %d", c.rate, passed, c.want)
			}
		})
	}
}

// A key switches between a quota of 40 and a smaller one, in every way and at every node. Only 40 tokens pass in all.
func TestSwitchingQuotasNeverRefills(t *testing.T) {
	t.Parallel()
	large, small := jatah.PerDay(40), jatah.Plan{Rate: jatah.PerDay(5)}
	several := []jatah.Rate{jatah.PerSecond(30), large}
	cases := map[string]struct {
		limit jatah.Limit
		other jatah.Plan
	}{
		"token bucket":    {jatah.Limit{Rate: large}, jatah.Plan{Rate: jatah.PerHour(3)}},
		"burst":           {jatah.Limit{Rate: large}, jatah.Plan{Burst: 3}},
		"first rate":      {jatah.Limit{Rates: several}, jatah.Plan{Rate: jatah.PerSecond(99)}},
		"second rate":     {jatah.Limit{Rates: several}, small},
		"several windows": {jatah.Limit{Algorithm: jatah.SlidingWindow, Rates: several}, small},
		"leaky bucket":    {jatah.Limit{Algorithm: jatah.LeakyBucket, Rate: large}, small},
		"queue":           {jatah.Limit{Algorithm: jatah.LeakyBucket, Rate: large, MaxWait: 39 * 36 * time.Minute}, small},
		"fixed window":    {jatah.Limit{Algorithm: jatah.FixedWindow, Rate: large}, small},
		"deny all":        {jatah.Limit{Algorithm: jatah.FixedWindow, Rate: large}, jatah.Plan{Rate: jatah.PerSecond(0)}},
		"anchored window": {jatah.Limit{Algorithm: jatah.AnchoredWindow, Rate: large}, small},
		"sliding window":  {jatah.Limit{Algorithm: jatah.SlidingWindow, Rate: large}, small},
		"sliding log":     {jatah.Limit{Algorithm: jatah.SlidingLog, Rate: large}, small},
		"burst average": {jatah.Limit{Algorithm: jatah.BurstAverage, Rate: large, Burst: 40,
			BurstRate: jatah.PerDay(80), BurstThreshold: large, BurstTime: time.Hour}, small},
		"concurrency": {jatah.Limit{Algorithm: jatah.Concurrency, Max: 40, TTL: time.Hour}, jatah.Plan{Max: 5}},
		"billing day": {jatah.Limit{Algorithm: jatah.FixedWindow, Rate: monthly(40), Calendar: "month"},
			jatah.Plan{BillingDay: 2}},
	}
	var limits []jatah.Limit
	for name, c := range cases {
		c.limit.Name = strings.ReplaceAll(name, " ", "-")
		c.limit.Plans = map[string]jatah.Plan{"other": c.other}
		limits = append(limits, c.limit)
	}
	synctest.Test(t, func(t *testing.T) {
		nodes := testnode.StartCluster(t, 3, jatah.Config{Limits: limits}).Nodes()
		for _, limit := range limits {
			passed := map[string]int{}
			for round := range 4 {
				switchQuotas(t, nodes[round%len(nodes)], limit, passed)
			}
			for way, n := range passed {
				if n != 40 {
					t.Errorf("%s, %s: %d passed, want 40", limit.Name, way, n)
				}
			}
		}
	})
}

// switchQuotas drains one key for each way to the plan "other": under that quota, and then under the limit's own.
func switchQuotas(t *testing.T, n *jatah.Node, limit jatah.Limit, passed map[string]int) {
	t.Helper()
	ctx, other := t.Context(), limit.Plans["other"]
	own, _ := n.Lookup(limit.Name)
	requested, err := own.With(other)
	override := jatah.Override{Key: "override", Rate: other.Rate, Burst: other.Burst, Max: other.Max,
		BillingDay: other.BillingDay}
	if err := errors.Join(err, n.SetOverride(ctx, limit.Name, override)); err != nil {
		t.Fatal(err)
	}
	ways := map[string]*jatah.Limiter{"plan": plan(t, own, "other"), "request": requested, "override": own}
	for key, l := range ways {
		passed[key] += exhaust(ctx, l, key)
	}
	time.Sleep(time.Second)
	if err := n.RemoveOverride(ctx, limit.Name, override); err != nil {
		t.Fatal(err)
	}
	for key := range ways {
		passed[key] += exhaust(ctx, own, key)
	}
	time.Sleep(time.Second)
}

// exhaust is drain for tokens or permits.
func exhaust(ctx context.Context, l *jatah.Limiter, key string) (passed int) {
	if l.Limit().Algorithm != jatah.Concurrency {
		return drain(l, key)
	}
	for {
		if _, d := internal(l).AcquireDetached(ctx, key, 0); !d.OK {
			return passed
		}
		passed++
	}
}

// While the plan is missing, its keys get the default quota, which is a hundredth of it.
func TestAMisspeltPlanCanBeTakenBack(t *testing.T) {
	for _, algorithm := range []jatah.Algorithm{jatah.TokenBucket, jatah.SlidingWindow, jatah.FixedWindow} {
		synctest.Test(t, func(t *testing.T) {
			withPlan := func(name string) jatah.Limit {
				return jatah.Limit{Name: "calls", Algorithm: algorithm, Rate: jatah.PerDay(100),
					Plans: map[string]jatah.Plan{name: {Rate: jatah.PerDay(10_000)}}}
			}
			c := testnode.StartCluster(t, 3, jatah.Config{Limits: []jatah.Limit{withPlan("pro")}})
			pro := plan(t, limiterAt(c.Node(1), "calls"), "pro")
			pro.Take(t.Context(), "ada", 9000)
			for _, name := range []string{"por", "pro"} {
				for i := 1; i <= 3; i++ {
					setLimits(t, c.Node(i), withPlan(name))
				}
				time.Sleep(time.Second)
				expect.Equal(t, "allowed with the plan "+name, pro.Take(t.Context(), "ada", 1).OK, name == "pro")
			}
			expect.Equal(t, fmt.Sprint(algorithm, ": tokens left"), peek(t, pro, "ada").Remaining, 999)
		})
	}
}
