package cluster_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/core/registry"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/internal/testkit/expect"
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
