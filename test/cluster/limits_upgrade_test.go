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

// These tests follow a customer whose quota changes, in each way to embed Jatah.

// inEachTopology runs a test on the three replicas of a service. Alone, all three are the same node.
func inEachTopology(t *testing.T, limit jatah.Limit, test func(t *testing.T, replicas []instance)) {
	simulateCase(t, "alone", func(t *testing.T) {
		node, l := limittest.StartAlone(t, limit)
		only := instance{Limiter: l, node: node}
		test(t, []instance{only, only, only})
	})
	t.Run("peers", func(t *testing.T) {
		scale.SkipIfSmall(t)
		synctest.Test(t, func(t *testing.T) {
			var peers []instance
			for _, node := range threeNodes(t).Nodes() {
				peers = append(peers, instance{Limiter: mustDefine(t, node, limit), node: node})
			}
			test(t, peers)
		})
	})
	t.Run("instances", func(t *testing.T) {
		scale.SkipIfSmall(t)
		withFleet(t, testnode.Config{}, func(t *testing.T, f *fleet) { test(t, f.deploy(3, limit)) })
	})
}

func (in instance) withRate(t *testing.T, rate jatah.Rate) *jatah.Limiter {
	return limittest.With(t, in.Limiter, jatah.Quota{Rate: rate})
}

// The trial would have refilled its 5,000 tokens in 50 s. The customer keeps the free quota empty for longer than that.
func TestAnUpgradeLongAfterATrialAddsItsTokens(t *testing.T) {
	inEachTopology(t, limittest.Hourly("api", 100), func(t *testing.T, replicas []instance) {
		trial := replicas[0].withRate(t, jatah.Per(10_000, 100*time.Second))
		limittest.WantOK(t, "the trial", trial.Take(t.Context(), "acme", 5000))
		for range 2 {
			limittest.Drain(replicas[1].Limiter, "acme")
			time.Sleep(37 * time.Second) // one token refills
		}
		limittest.Drain(replicas[1].Limiter, "acme")
		paid := replicas[2].withRate(t, jatah.PerHour(2000))
		limittest.WantOK(t, "after the upgrade", paid.Take(t.Context(), "acme", 1900))
		limittest.WantLeft(t, paid, "acme", 0)
	})
}

func TestASecondRaiseAWeekLaterGivesItsWholeQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, api := limittest.StartAlone(t, jatah.Limit{Name: "api", Rate: jatah.PerDay(1000)})
		raise := func(count int64) {
			until := time.Now().Add(time.Hour)
			limittest.SetOverride(t, node, "api", jatah.Override{Key: "acme", Rate: jatah.PerDay(count), Until: until})
		}
		raise(100_000)
		limittest.WantOK(t, "a migration", api.Take(t.Context(), "acme", 50_000))
		for range 4 * 7 {
			time.Sleep(6 * time.Hour)
			limittest.WantOK(t, "an ordinary call", api.Take(t.Context(), "acme", 10))
		}
		raise(20_000)
		expect.Equal(t, "spent", limittest.Peek(t, api, "acme").Spent, 10)
	})
}

func TestSwitchingBackEachHourGivesNoFreshQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, small := limittest.StartAlone(t, jatah.Limit{Name: "api", Rate: jatah.PerDay(10)})
		large := limittest.With(t, small, jatah.Quota{Rate: jatah.PerDay(1000)})
		passed := 0
		for range 48 {
			passed += limittest.Drain(large, "acme") + limittest.Drain(small, "acme")
			time.Sleep(time.Hour)
		}
		expect.InRange(t, "requests in two days, beside the large quota", passed, 0, 3000)
	})
}

// useRaise spends most of a raise of "ada" under 60/min, and returns just after the raise has ended, 5 s later.
func useRaise(t *testing.T, at instance, raise jatah.Override, expires bool) {
	end := time.Now().Add(6 * time.Second)
	raise.Rate = jatah.PerMinute(6000)
	if expires {
		raise.Until = end
	}
	limittest.SetOverride(t, at.node, "api", raise)
	time.Sleep(time.Second)
	limittest.WantOK(t, "under the raise", at.Take(t.Context(), "ada", 5000))
	time.Sleep(time.Until(end))
	if !expires {
		expect.Is(t, "RemoveOverride", at.node.RemoveOverride(t.Context(), "api", raise), nil)
	}
	time.Sleep(time.Second / 2)
}

func TestIdleTimeAfterAnOverrideRefillsTheKey(t *testing.T) {
	for _, raise := range []jatah.Override{{Key: "ada"}, {Prefix: "a"}} {
		for _, expires := range []bool{true, false} {
			t.Run(fmt.Sprintf("prefix=%q,expires=%v", raise.Prefix, expires), func(t *testing.T) {
				inEachTopology(t, perMinute(60), func(t *testing.T, replicas []instance) {
					useRaise(t, replicas[0], raise, expires)
					time.Sleep(10 * time.Second)
					fast := replicas[1].withRate(t, jatah.PerSecond(1000))
					limittest.Peek(t, fast, "ada") // neither peek may change the key
					limittest.WantLeft(t, replicas[1].Limiter, "ada", 10)
					time.Sleep(20 * time.Second)
					limittest.WantLeft(t, replicas[1].Limiter, "ada", 30)
					limittest.WantOK(t, "what has refilled", replicas[2].Take(t.Context(), "ada", 30))
					limittest.WantLeft(t, replicas[2].Limiter, "ada", 0)
				})
			})
		}
	}
}

func TestANewOwnerKnowsWhenAnOverrideEnded(t *testing.T) {
	scale.SkipIfSmall(t)
	for name, move := range map[string]func(f *fleet){
		"crash":           func(f *fleet) { f.Kill(ownerOf(f.Cluster, "api", "ada")) },
		"rolling restart": func(f *fleet) { f.RollingRestart(3*time.Second, 1, 2, 3) },
	} {
		t.Run(name, func(t *testing.T) {
			withFleet(t, testnode.Config{}, func(t *testing.T, f *fleet) {
				app := f.deploy(1, perMinute(60))[0]
				useRaise(t, app, jatah.Override{Key: "ada"}, true)
				later := time.Now().Add(40 * time.Second)
				time.Sleep(5 * time.Second)
				move(f)
				time.Sleep(time.Until(later))
				limittest.WantLeft(t, app.Limiter, "ada", 40)
			})
		})
	}
}

func TestTheUsagePageShowsThePlanThatWasJustBought(t *testing.T) {
	calls := jatah.Limit{Name: "calls", Rate: jatah.PerDay(1000), Algorithm: jatah.FixedWindow,
		Calendar: jatah.CalendarDay, Plans: map[string]jatah.Quota{"pro": {Rate: jatah.PerDay(10_000)}}}
	inEachTopology(t, calls, func(t *testing.T, replicas []instance) {
		limittest.WantOK(t, "the free plan", replicas[0].Take(t.Context(), "acme", 1000))
		for _, replica := range replicas {
			state := limittest.Peek(t, limittest.Plan(t, replica.Limiter, "pro"), "acme")
			expect.Equal(t, "left and burst", []int64{state.Remaining, state.Burst}, []int64{9000, 10_000})
			expect.Equal(t, "the key's own burst", limittest.Peek(t, replica.Limiter, "acme").Burst, 1000)
		}
	})
}

func budgetUnder(algorithm jatah.Algorithm) jatah.Limit {
	budget := jatah.Limit{Name: "budget", Rate: limittest.Monthly(100_000), Algorithm: algorithm}
	if algorithm == jatah.FixedWindow {
		budget.Calendar = jatah.CalendarMonth
	}
	return budget
}

// A customer with a small budget makes one large call, is suspended, and then buys more tokens.
func TestALargeChargeCountsAfterATopUp(t *testing.T) {
	for _, algorithm := range []jatah.Algorithm{jatah.FixedWindow, jatah.AnchoredWindow} {
		inEachTopology(t, budgetUnder(algorithm), func(t *testing.T, replicas []instance) {
			free := withMonthly(t, replicas[0].Limiter, 2000)
			limittest.WantOK(t, "the check", free.Take(t.Context(), "acme", 0))
			limittest.WantOK(t, "the charge", free.Charge(t.Context(), "acme", 60_000))
			suspended := withMonthly(t, replicas[1].Limiter, 0)
			expect.Is(t, "a charge under 0", suspended.Charge(t.Context(), "acme", 5).Err, jatah.ErrInvalid)
			expect.Is(t, "a refund under 0", suspended.Refund(t.Context(), "acme", 7).Err, jatah.ErrInvalid)
			limittest.WantLeft(t, withMonthly(t, replicas[2].Limiter, 100_000), "acme", 40_000)
		})
	}
}

func TestALargeChargeInAnOutageCountsInFull(t *testing.T) {
	scale.SkipIfQuick(t)
	withFleet(t, testnode.Config{}, func(t *testing.T, f *fleet) {
		app := f.deploy(1, budgetUnder(jatah.FixedWindow))[0]
		free := withMonthly(t, app.Limiter, 2000)
		limittest.WantOK(t, "the check", free.Take(t.Context(), "acme", 0))
		f.isolate(app)
		time.Sleep(3 * time.Second)
		limittest.WantOK(t, "the charge", free.Charge(t.Context(), "acme", 60_000))
		f.Net.Heal()
		time.Sleep(15 * time.Second)
		limittest.WantLeft(t, withMonthly(t, app.Limiter, 100_000), "acme", 40_000)
	})
}

// After an upgrade, one of three replicas still has the old row in its cache.
func TestUsageCountsWhileAReplicaHasTheOldQuota(t *testing.T) {
	for stale := range 3 {
		inEachTopology(t, budgetUnder(jatah.FixedWindow), func(t *testing.T, replicas []instance) {
			passed := int64(testnode.Send(3000, 5*time.Millisecond, func(turn int) jatah.Decision {
				count := int64(50_000)
				if turn%3 == stale {
					count = 100
				}
				return withMonthly(t, replicas[turn%3].Limiter, count).Take(t.Context(), "acme", 1)
			}).Allowed())
			time.Sleep(time.Second)
			limittest.WantLeft(t, withMonthly(t, replicas[0].Limiter, 50_000), "acme", 50_000-passed)
		})
	}
}

// docs/how-to/customer-quotas.md quotes this function.

// startOfDay returns the last midnight in the limit's time zone, such as time.UTC.
func startOfDay(now time.Time, zone *time.Location) time.Time {
	year, month, day := now.In(zone).Date()
	return time.Date(year, month, day, 0, 0, 0, 0, zone)
}

func TestADailyQuotaIsRestoredInAnyTimeZone(t *testing.T) {
	for _, name := range []string{"UTC", "Europe/Berlin", "America/Los_Angeles", "Asia/Kolkata"} {
		synctest.Test(t, func(t *testing.T) {
			zone, err := time.LoadLocation(name)
			expect.Is(t, "LoadLocation", err, nil)
			_, daily := limittest.StartAlone(t, jatah.Limit{Name: "daily", Rate: jatah.PerDay(1000),
				Algorithm: jatah.FixedWindow, Calendar: jatah.CalendarDay, Timezone: name})
			restoreUsage(t, daily, "acme", 700, startOfDay(time.Now(), zone))
			limittest.WantLeft(t, daily, "acme", 300)
		})
	}
}
