package cluster_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	entries "github.com/jatah-io/jatah/internal/node/published"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/test/kit/expect"
	"github.com/jatah-io/jatah/test/kit/testnode"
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

// A node of 60de3031 applies only the first override of an entry, so the entry must begin with the one in force.
func TestTheRegisterHasTheOverrideInForceFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cfg := withAPI("")
		cfg.SyncInterval = time.Second // makes the idle minutes cheap
		c := testnode.StartCluster(t, 3, cfg)
		stored := func(n *jatah.Node, key string) jatah.Rate {
			name := entries.OverrideName("api", spec.Override{Key: key})
			value, _ := testnode.Internal(n).Registry().Register().Get(name)
			o, err := entries.DecodeOverride(name, value)
			if err != nil {
				t.Fatal(err)
			}
			return o.Rate
		}
		ada, bob := jatah.Override{Key: "ada"}, jatah.Override{Key: "bob"}
		setAPIOverrides(t, c.Node(1), daily(ada, 50, 0), daily(bob, 50, 0))
		setAPIOverrides(t, c.Node(2), daily(ada, 500, 5*time.Second), daily(bob, 500, 5*time.Second))
		expect.Equal(t, "during the raise", stored(c.Node(3), "ada"), jatah.PerDay(500))

		// The others restore bob's old contract later than node 3 changes it, and must still lose.
		c.Net.Isolate(testnode.Addr(3))
		setAPIOverrides(t, c.Node(3), daily(bob, 70, 0))
		time.Sleep(70 * time.Second)
		c.Net.Heal()
		time.Sleep(time.Minute)
		for _, n := range c.Nodes() {
			expect.Equal(t, "after the raise", stored(n, "ada"), jatah.PerDay(50))
		}
		wantQuota(t, "of ada", "ada", 50, c.Nodes()...)
		wantQuota(t, "of bob", "bob", 70, c.Nodes()...)
	})
}

func TestARepeatedRemovalSparesThePermanentOverride(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := testnode.StartFleet(t, 1, 1, 1, []jatah.Limit{strictAPI})
		ada, instance := jatah.Override{Key: "ada"}, c.Node(2)
		setAPIOverrides(t, instance, daily(ada, 50, 0), daily(ada, 500, time.Hour))
		c.Net.Isolate(testnode.Addr(2))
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
