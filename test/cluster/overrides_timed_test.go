package cluster_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/core/registry"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// daily gives the keys of a target a quota, for a time or, with 0, permanently.
func daily(target jatah.Override, count int64, lasts time.Duration) jatah.Override {
	target.Rate = jatah.PerDay(count)
	if lasts > 0 {
		target.Until = time.Now().Add(lasts)
	}
	return target
}

func wantQuota(t *testing.T, when, key string, want int64, nodes ...*jatah.Node) {
	t.Helper()
	for _, n := range nodes {
		limiter, _ := testnode.Internal(n).Registry().Find("api")
		expect.Equal(t, "the quota at "+n.Name()+" "+when, limiter.For(key).Current().Rate, jatah.PerDay(want))
	}
}

func TestAContractAppliesAgainAfterARaise(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	const key = "203.0.113.7"
	for _, target := range []jatah.Override{{Key: key}, {Key: "203.0.113.0/24"}, {Prefix: "203."}} {
		synctest.Test(t, func(t *testing.T) {
			cfg := withAPI(t.TempDir())
			n := startN1(t, cfg)
			setAPIOverrides(t, n, daily(target, 50, 0), daily(target, 400, time.Hour))
			setAPIOverrides(t, n, daily(target, 500, 5*time.Second))
			setAPIOverrides(t, n, daily(target, 50, 0))
			n.Close()
			n = startN1(t, cfg)
			time.Sleep(4 * time.Second)
			wantQuota(t, "during the raise", key, 500, n)
			time.Sleep(time.Second)
			wantQuota(t, "after the raise", key, 50, n)
			expect.Equal(t, "the contract's tokens pass", takeAPI(t, n, key, 50).OK, true)
			expect.Equal(t, "one more passes", takeAPI(t, n, key, 1).OK, false)

			setAPIOverrides(t, n, daily(target, 500, time.Hour))
			setAPIOverrides(t, n, daily(target, 60, 0))
			wantQuota(t, "under a changed contract", key, 60, n)
			expect.Equal(t, "overrides", len(n.Overrides("")), 1)
		})
	}
}

// A key has used all of its 1000 a day, and gets 1000 a minute for 12 s, which refills 200 tokens. If its owner misses
// the end, the key keeps the 50 that it had at its last take.
func TestARaiseEndsOnTime(t *testing.T) {
	t.Parallel()
	contract := daily(jatah.Override{Key: "ada"}, 1000, 0)
	for name, c := range map[string]struct {
		limit     jatah.Limit
		atRunTime []jatah.Override
	}{
		"no contract":  {limit: jatah.Limit{Rate: contract.Rate}},
		"a contract":   {jatah.Limit{Rate: jatah.PerDay(10)}, []jatah.Override{contract}},
		"for a prefix": {jatah.Limit{Rate: jatah.PerDay(10)}, []jatah.Override{{Prefix: "a", Rate: contract.Rate}}},
		"in the limit": {limit: jatah.Limit{Rate: jatah.PerDay(10), Overrides: []jatah.Override{contract}}},
	} {
		c.limit.Name = "api"
		raise := func(t *testing.T, n *jatah.Node) {
			if c.atRunTime != nil {
				setAPIOverrides(t, n, c.atRunTime...)
			}
			limittest.WantOK(t, "the whole quota", takeAPI(t, n, "ada", 1000))
			end := time.Now().Add(12 * time.Second)
			setAPIOverrides(t, n, jatah.Override{Key: "ada", Rate: jatah.PerMinute(1000), Until: end})
			time.Sleep(3 * time.Second)
			limittest.WantOK(t, "a take under the raise", takeAPI(t, n, "ada", 1))
		}
		for _, run := range []struct {
			stopped  time.Duration
			embedded bool // the limit is defined after the state is restored
			want     int64
		}{{0, false, 199}, {10 * time.Second, false, 49}, {10 * time.Second, true, 49}, {2 * time.Minute, false, 50}} {
			simulateCase(t, fmt.Sprintf("%s, %+v", name, run), func(t *testing.T) {
				cfg := testnode.Config{Node: "n1", Limits: []jatah.Limit{c.limit}, StateDir: t.TempDir()}
				n := startN1(t, cfg)
				raise(t, n)
				if run.stopped > 0 {
					n.Close()
					time.Sleep(run.stopped)
					if run.embedded {
						cfg.Limits = nil
					}
					if n = testnode.Open(t, cfg); run.embedded {
						testnode.Limit(t, n, c.limit)
					}
				}
				time.Sleep(32 * time.Second)
				expect.InRange(t, "tokens", leftOfAPI(t, n, "ada"), run.want, run.want+2)
			})
		}
		simulateCase(t, name+", the owner is cut off", func(t *testing.T) {
			scale.SkipIfSmall(t)
			cluster := testnode.StartCluster(t, 3, testnode.Config{Limits: []jatah.Limit{c.limit}})
			owner := cluster.HostOf(limittest.OwnerOf(cluster.Node(1), "api", "ada"))
			n := cluster.Node(owner%3 + 1)
			raise(t, cluster.Node(owner))
			time.Sleep(8900 * time.Millisecond)
			cluster.Isolate(owner)
			time.Sleep(20 * time.Second)
			expect.InRange(t, "tokens", leftOfAPI(t, n, "ada"), 49, 201)
		})
	}
}

func leftOfAPI(t *testing.T, n *jatah.Node, key string) int64 {
	return limittest.Peek(t, limittest.Resolve(n, "api"), key).Remaining
}

func TestACutOfAContractEndsDuringAStop(t *testing.T) {
	simulate(t, func(t *testing.T) {
		cfg, ada := withAPI(t.TempDir()), jatah.Override{Key: "ada"}
		n := startN1(t, cfg)
		setAPIOverrides(t, n, jatah.Override{Key: "ada", Rate: jatah.PerMinute(60)})
		setAPIOverrides(t, n, daily(ada, 60, time.Second))
		limittest.WantOK(t, "the whole quota", takeAPI(t, n, "ada", 60))
		n.Close()
		time.Sleep(30 * time.Second)
		expect.InRange(t, "tokens", leftOfAPI(t, startN1(t, cfg), "ada"), 29, 30)
	})
}

// No owner sees this change of an override either, but it is no return to an earlier one.
func TestALargerContractInADeploymentRefillsNothingBeforeIt(t *testing.T) {
	simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		deploy := func(perHour int64) *jatah.Node {
			contract := jatah.Override{Key: "ada", Rate: jatah.PerHour(perHour), Burst: 600}
			limit := jatah.Limit{Name: "api", Rate: jatah.PerDay(10), Overrides: []jatah.Override{contract}}
			return startN1(t, testnode.Config{Limits: []jatah.Limit{limit}, StateDir: dir})
		}
		n := deploy(60)
		limittest.WantOK(t, "the whole quota", takeAPI(t, n, "ada", 600))
		time.Sleep(time.Minute)
		n.Close()
		expect.Equal(t, "tokens", leftOfAPI(t, deploy(6000), "ada"), 1)
	})
}

// Each contract may get a raise at some time, and all of them together must not fill the memory.
func TestAnEndedRaiseFreesItsMemory(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n, ada := startN1(t, withAPI("")), jatah.Override{Key: "ada"}
		memory := testnode.Internal(n).Parts().Overrides.Memory
		setAPIOverrides(t, n, daily(ada, 50, 0))
		before := memory()
		setAPIOverrides(t, n, daily(ada, 500, 5*time.Second))
		time.Sleep(70 * time.Second)
		expect.Equal(t, "bytes", memory(), before)
		wantQuota(t, "after the raise", "ada", 50, n)
	})
}

// Somebody cancels a subscription at the end of its period by setting the same quota again, with an end.
func TestAnEndOnAPermanentQuotaIsNotIgnored(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n, ada := startN1(t, withAPI("")), jatah.Override{Key: "ada"}
		setAPIOverrides(t, n, daily(ada, 50, 0))
		err := n.SetOverride(t.Context(), "api", daily(ada, 50, time.Minute))
		expect.ErrorSays(t, "the same quota with an end", err, jatah.ErrInvalid, "first remove the permanent override")
		expect.Is(t, "RemoveOverride", n.RemoveOverride(t.Context(), "api", ada), nil)
		setAPIOverrides(t, n, daily(ada, 50, time.Minute))
		time.Sleep(time.Minute)
		wantQuota(t, "after the cancellation", "ada", 10, n)
	})
}

func TestATrialForAListLeavesAPayingCustomerTheirPlan(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n, end := startN1(t, withAPI("")), time.Now().Add(time.Minute)
		setAPIOverrides(t, n, jatah.Override{Key: "payer", Plan: "pro"})
		setAPIOverrides(t, n,
			jatah.Override{Key: "ada", Plan: "pro", Until: end}, jatah.Override{Key: "payer", Plan: "pro", Until: end})
		wantQuota(t, "during the trial", "ada", 50, n)
		time.Sleep(time.Minute)
		wantQuota(t, "after the trial", "ada", 10, n)
		wantQuota(t, "after the trial", "payer", 50, n)
	})
}

func TestHarmlessEndsAreAccepted(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n, ada, bob := startN1(t, withAPI("")), jatah.Override{Key: "ada"}, jatah.Override{Key: "bob"}
		setAPIOverrides(t, n, daily(ada, 50, time.Minute))
		setAPIOverrides(t, n, daily(ada, 50, time.Hour)) // a trial is extended
		setAPIOverrides(t, n, daily(ada, 50, 0))         // and becomes a contract
		for range 2 {                                    // a list is restored
			setAPIOverrides(t, n, daily(bob, 50, 0), daily(bob, 50, time.Hour))
		}
		results, err := testnode.Internal(n).Registry().ImportOverrides(t.Context(), "api",
			[]spec.Override{spec.Override(daily(ada, 50, time.Hour))}, registry.ImportOptions{})
		expect.Is(t, "an import", errors.Join(err, results[0].Err), nil)

		setAPIOverrides(t, n, jatah.Override{Key: "evil", Block: true})
		setAPIOverrides(t, n, jatah.Override{Key: "evil", Block: true, Until: time.Now().Add(time.Second)})
		time.Sleep(time.Second)
		expect.Equal(t, "blocked after the timed block", takeAPI(t, n, "evil", 1).Blocked, true)
	})
}

// A replica is cut off, and changes keys whose permanent overrides it has never seen.
func TestATimedOverrideKeepsThePermanentOneThatItsNodeLacks(t *testing.T) {
	scale.SkipIfQuick(t)
	simulate(t, func(t *testing.T) {
		cfg := withAPI("")
		cfg.SyncInterval = time.Second // makes the idle minutes cheap
		c := testnode.StartCluster(t, 3, cfg)
		c.Isolate(3)
		late, block := c.Node(3), jatah.Override{Key: "evil", Block: true}
		ada, bob, eve := jatah.Override{Key: "ada"}, jatah.Override{Key: "bob"}, jatah.Override{Key: "eve"}
		setAPIOverrides(t, c.Node(1), block, daily(ada, 50, 0), daily(bob, 50, 0))
		time.Sleep(time.Second)
		block.Until = time.Now().Add(time.Minute)
		setAPIOverrides(t, late, block, daily(ada, 500, time.Hour), daily(bob, 500, time.Hour), daily(eve, 500, time.Hour))
		expect.Is(t, "RemoveOverride", late.RemoveOverride(t.Context(), "api", bob), nil)
		time.Sleep(time.Second)
		setAPIOverrides(t, c.Node(1), daily(eve, 70, 0))
		c.Net.Heal()
		time.Sleep(200 * time.Second)
		for _, n := range c.Nodes() {
			expect.Equal(t, "blocked at "+n.Name(), takeAPI(t, n, "evil", 1).Blocked, true)
		}
		wantQuota(t, "during a raise", "ada", 500, c.Nodes()...)
		wantQuota(t, "after the removal of a raise", "bob", 50, c.Nodes()...)
		wantQuota(t, "after a later contract", "eve", 70, c.Nodes()...)
		expect.Is(t, "RemoveOverride", late.RemoveOverride(t.Context(), "api", ada), nil)
		wantQuota(t, "after the raise", "ada", 50, c.Nodes()...)
	})
}

func TestARepeatedRemovalSparesThePermanentOverride(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := testnode.StartFleet(t, 1, 1, 1, []jatah.Limit{strictAPI})
		ada, instance := jatah.Override{Key: "ada"}, c.Node(2)
		setAPIOverrides(t, instance, daily(ada, 50, 0), daily(ada, 500, time.Hour))
		c.Isolate(2)
		time.AfterFunc(3*time.Second, c.Net.Heal)
		err := instance.RemoveOverride(t.Context(), "api", ada)
		expect.Is(t, "the first attempt", err, jatah.ErrNoAnswer)
		for ; errors.Is(err, jatah.ErrNoAnswer); time.Sleep(time.Second) {
			err = instance.RemoveOverride(t.Context(), "api", ada)
		}
		expect.Is(t, "the last attempt", err, nil)
		wantQuota(t, "after one removal", "ada", 50, c.Nodes()...)
		expect.Is(t, "the next removal", instance.RemoveOverride(t.Context(), "api", ada), nil)
		wantQuota(t, "after two removals", "ada", 10, c.Nodes()...)
	})
}
