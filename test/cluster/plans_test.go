package clustertest

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/mirror"
	"github.com/jatah-io/jatah/internal/node"
	"github.com/jatah-io/jatah/internal/testkit/scale"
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

func plan(t *testing.T, l *jatah.Limiter, name string) *jatah.Limiter {
	t.Helper()
	p, err := l.Plan(name)
	if err != nil {
		t.Fatal(err)
	}
	return p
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
			if got.Plan != c.plan || got.Burst != c.burst || got.Plans != nil || got.Overrides != nil ||
				got.Name != "api" || internal(l).Cost("/export") != 15 {
				t.Errorf("%+v: %q, %+v", c, got.Plan, got)
			}
			if d := l.Take(t.Context(), c.key, c.burst+1); d.OK || d.RetryAfter != jatah.Never ||
				d.Remaining != c.burst {
				t.Errorf("%+v: one more than the burst: %+v", c, d)
			}
			if st, err := l.Peek(t.Context(), c.key); err != nil || st.Plan != c.plan || st.Burst != c.burst {
				t.Errorf("%+v: peek %+v, %v", c, st, err)
			}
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
		if _, err := testnode.Define(n, less); err != nil {
			t.Fatal(err)
		}
		if _, err := api.Plan("free"); !errors.Is(err, spec.ErrUnknownPlan) {
			t.Errorf("a plan that was removed: %v", err)
		}
		if d := free.Take(t.Context(), "z", 10); !d.OK {
			t.Errorf("a handle on a plan that was removed has the limit's quota: %+v", d)
		}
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
		if d := pro.Take(t.Context(), "u", internal(pro).Cost("/export")); !d.OK || d.Remaining != 5 {
			t.Errorf("15 of 20: %+v", d)
		}
		more := planned()
		more.Costs = map[string]int64{"/export": 18}
		if _, err := testnode.Define(n, more); err != nil || internal(pro).Cost("/export") != 18 {
			t.Errorf("a cost that changed: %d, %v", internal(pro).Cost("/export"), err)
		}
		more.Costs = map[string]int64{"/export": 51} // above the override's 50 too
		if _, err := testnode.Define(n, more); !errors.Is(err, jatah.ErrLimit) {
			t.Errorf("a cost that no plan lets pass: %v", err)
		}
	})
	several := jatah.Limit{Name: "api", Rates: []jatah.Rate{jatah.PerSecond(5), jatah.PerHour(90)},
		Costs: map[string]int64{"/a": 6}}
	if err := several.Validate(); !errors.Is(err, jatah.ErrLimit) {
		t.Errorf("a cost above the least of several rates: %v", err)
	}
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
		if err := free.Wait(t.Context(), "u", 5).Err; !errors.Is(err, jatah.ErrImpossible) {
			t.Errorf("5 of 4: %v", err)
		}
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
		if d := pro.Take(t.Context(), "u", 20); !d.OK {
			t.Fatalf("%+v", d)
		}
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
			if err := pro.Wait(t.Context(), "u", 2).Err; !errors.Is(err, jatah.ErrClosed) {
				t.Errorf("%v, want ErrClosed", err)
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

func TestReservationsUnderAPlan(t *testing.T) {
	alone(t, planned(), func(t *testing.T, n *jatah.Node, api *jatah.Limiter) {
		pro := plan(t, api, "pro")
		r, d := pro.Reserve(t.Context(), "u", 18, 0)
		if r.ID() == "" || d.Remaining != 2 {
			t.Fatalf("%+v", d)
		}
		if none, d := api.Reserve(t.Context(), "u", 1, 0); none.ID() != "" || d.OK {
			t.Errorf("18 of 10 are used: %+v", d)
		}
		if d := r.Commit(t.Context(), 5).Decisions[0]; !d.OK || d.Remaining != 5 {
			t.Errorf("13 of 18 come back, and the key stays under the quota of its last take: %+v", d)
		}
		if r, d := api.Reserve(t.Context(), "u", 5, 0); r.ID() == "" || d.Remaining != 0 {
			t.Errorf("5 of 10 are used: %+v", d)
		}
	})
}

// A take under a plan of a limit with a parent is charged to both, and denied by either.
func TestPlansUnderAParent(t *testing.T) {
	alone(t, jatah.Limit{Name: "total", Rate: jatah.PerDay(1), Burst: 30},
		func(t *testing.T, n *jatah.Node, total *jatah.Limiter) {
			l := planned()
			l.Parent = "total"
			api, err := testnode.Define(n, l)
			if err != nil {
				t.Fatal(err)
			}
			ctx, pro := t.Context(), plan(t, api, "pro")
			if d := api.Take(ctx, "u", 10); !d.OK || d.Remaining != 0 {
				t.Errorf("10 of 10: %+v", d)
			}
			if d := pro.Take(ctx, "u", 10); !d.OK || d.Remaining != 0 {
				t.Errorf("10 more of 20: %+v", d)
			}
			if d := pro.Take(ctx, "v", 11); d.OK || d.Remaining != 10 {
				t.Errorf("11 of 20 under 10 of 30: %+v", d)
			}
			if r := n.TakeAll(ctx, []jatah.Request{{Limiter: plan(t, limiterAt(n, "api"), "free"), Key: "w", Cost: 5},
				{Limiter: pro, Key: "v", Cost: 1}}); r.OK || len(r.Violated) != 1 ||
				r.Violated[0] != "api" {
				t.Errorf("5 of 4 in a take-all: %+v", r)
			}
			if r := n.TakeAll(ctx, []jatah.Request{{Limiter: plan(t, limiterAt(n, "api"), "free"), Key: "w", Cost: 4},
				{Limiter: pro, Key: "v", Cost: 6}}); !r.OK {
				t.Errorf("4 of 4 and 6 of 20 under 10: %+v", r)
			}
			if d := pro.Refund(ctx, "v", 6); !d.OK || d.Remaining != 6 {
				t.Errorf("a refund goes to both: %+v", d)
			}
			short, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			if err := pro.Wait(short, "v", 7).Err; err == nil {
				t.Error("waited for 7 of the 6 that the parent has left today")
			}
			if d := pro.Wait(short, "v", 6); d.Err != nil || d.Remaining != 0 {
				t.Errorf("6 of 6: %+v, %v", d, d.Err)
			}
			if st, err := total.Peek(ctx, "total"); err != nil || st.Remaining != 0 {
				t.Errorf("%+v, %v", st, err)
			}
		})
}

// Peek at any node shows the plan of the key's last request. Reset fills the key by that plan.
func TestALookTellsThePlanOfAKeyOnEveryNode(t *testing.T) {
	for _, rule := range []string{jatah.TokenBucket, jatah.FixedWindow} {
		for _, mode := range scale.Rows(1, jatah.Auto, jatah.Strict) {
			t.Run(rule+"/"+mode.String(), func(t *testing.T) {
				limit := jatah.Limit{Name: "api", Rate: jatah.Per(20, 365*24*time.Hour), Algorithm: rule, Mode: mode,
					Plans:     map[string]jatah.Plan{"pro": {Rate: jatah.Per(100, 365*24*time.Hour)}},
					Overrides: []jatah.Override{{Key: "vip", Rate: jatah.Per(7, 365*24*time.Hour)}}}
				inBubble(t, scale.FirstSeed(), limit, 3, func(b *bubble) {
					b.limit.Burst = 0
					b.start(3)
					ctx, key := b.t.Context(), b.keys[0]
					at := func(i int) *jatah.Limiter { return b.hosts[i].life.Load().lim }
					look := func(key, plan string, burst, remaining int64) {
						t.Helper()
						time.Sleep(time.Second)
						for i := range b.hosts {
							if st, err := at(i).Peek(ctx, key); err != nil || st.Plan != plan || st.Burst != burst ||
								st.Remaining != remaining {
								b.problem("%s: %+v, %v; want plan %q, %d of %d",
									b.hosts[i].name, st, err, plan, remaining, burst)
							}
						}
					}
					take := func(i int, plan, key string, cost int64, ok bool) {
						t.Helper()
						l, err := at(i).Plan(plan)
						if err != nil {
							t.Fatal(err)
						}
						if d := l.Take(ctx, key, cost); d.OK != ok || d.Err != nil {
							b.problem("%s: %d of %q as %q: %+v", b.hosts[i].name, cost, key, plan, d)
						}
					}
					look(key, "", 20, 20)
					take(0, "", key, 15, true)
					look(key, "", 20, 5)
					take(1, "pro", key, 50, true)
					look(key, "pro", 100, 35)
					take(2, "", key, 1, false)
					look(key, "", 20, 0)
					take(0, "pro", key, 35, true)
					look(key, "pro", 100, 0)
					if err := at(2).Reset(ctx, key); err != nil {
						b.problem("reset: %v", err)
					}
					look(key, "pro", 100, 100)
					take(1, "pro", "vip", 5, true)
					look("vip", "", 7, 2)
				})
			})
		}
	}
}

// Switching to a plan with another window and back would refill the quota, so no way in accepts such a plan.
func TestAPlanChangeDoesNotRefillAWindow(t *testing.T) {
	const advice = "this limit counts per day; 10/h is 240/day"
	for _, algorithm := range []string{jatah.FixedWindow, jatah.AnchoredWindow, jatah.SlidingWindow, jatah.SlidingLog} {
		limit := jatah.Limit{Name: "q", Algorithm: algorithm, Rate: jatah.PerDay(1000)}
		hourly := jatah.Plan{Rate: jatah.PerHour(10)}
		override := jatah.Override{Key: "k", Rate: hourly.Rate}
		withPlan, withOverride := limit, limit
		withPlan.Plans = map[string]jatah.Plan{"free": hourly}
		withOverride.Overrides = []jatah.Override{override}
		alone(t, limit, func(t *testing.T, n *jatah.Node, l *jatah.Limiter) {
			_, inRequest := l.With(hourly)
			for way, err := range map[string]error{
				"plan":             node.CheckLimits(mirror.Convert[spec.Spec](withPlan)),
				"defined override": node.CheckLimits(mirror.Convert[spec.Spec](withOverride)),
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
			if err := n.SetOverride(t.Context(), "q", override); err != nil {
				t.Fatal(err)
			}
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

// A month that is used up lasts until its end, even if another billing day comes earlier.
func TestSwitchingBillingDaysNeverRefills(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(midnightOf(1, 25)) - time.Second)
		l := testnode.Limit(t, testnode.Start(t, jatah.Config{}), billedOn(1))
		late := plan(t, l, "late")
		passed := drain(l, "k") + drain(late, "k")
		time.Sleep(2 * time.Second)
		passed += drain(late, "k") + drain(l, "k")
		if passed != 1000 {
			t.Errorf("%d passed in January, want 1000", passed)
		}
	})
}
