package cluster_test

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/lib/convert"
	"github.com/jatah-io/jatah/internal/testkit/checked"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// startMixed starts three stateful nodes and some instances. Hosts that are added later are instances too.
func startMixed(cc *checked.Cluster, instances int) {
	cc.T.Helper()
	cc.Tune = func(c *testnode.Config) {
		c.Join = testnode.Addrs(3)
		if cc.Host(c.Node).Number > 3 {
			c.Join, c.Servers = nil, c.Join
		}
	}
	cc.Start(3 + instances)
}

// replaceInstances is a deployment that replaces the instances, five at a time.
func replaceInstances(cc *checked.Cluster, stop func(*checked.Host)) {
	cc.Nodes.Deploy(testnode.Rollout{Old: cc.Nodes.Hosts()[3:], Surge: 5, Pause: time.Second,
		Start: func(wave []int) {
			cc.Add(len(wave))
			testnode.WaitReady(cc.T, convert.All(cc.Hosts[len(cc.Hosts)-len(wave):], (*checked.Host).Open)...)
		},
		Stop: func(wave []int) { testnode.Concurrently(len(wave), func(i int) { stop(cc.Hosts[wave[i]-1]) }) },
	})
}

func TestLosingInstancesLosesNoQuota(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	checked.Run(t, jatah.Limit{Name: "daily", Rate: jatah.PerDay(1000)}, 300, func(cc *checked.Cluster) {
		startMixed(cc, scale.Pick(7, 20))
		want := int64(1000)
		takeAll := func(after string) {
			want -= 100
			for i, key := range cc.Keys {
				instances := cc.Up()[3:]
				d := instances[i%len(instances)].Limiter().Take(cc.T.Context(), key, 100)
				if d.Source != jatah.SourceOwner || d.Remaining != want {
					cc.T.Fatalf("after %s, %s: got %v from %v, want %d left at the owner", after, key, d, d.Source, want)
				}
			}
		}
		takeAll("the start")
		replaceInstances(cc, (*checked.Host).Crash)
		takeAll("a deployment without Close")
		for _, h := range cc.Up()[4:] {
			h.Die()
		}
		takeAll("the loss of most hosts")
	})
}

// Each instance gets 100 requests a second, from users who send two a second. The burst is too small for the
// default mode.
func TestHybridStaysLocalDuringADeployment(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	scale.SkipUnderRace(t)
	instances := scale.Pick(10, 20)
	stops := map[string]func(*checked.Host){"Close": (*checked.Host).Leave, "kill": (*checked.Host).Crash}
	limit := jatah.Limit{Name: "api", Rate: jatah.PerSecond(10), Burst: 20, Mode: jatah.Hybrid}
	for _, name := range scale.Rows(1, "kill", "Close") {
		checked.Run(t, limit, 50*instances, func(cc *checked.Cluster) {
			startMixed(cc, instances)
			var load testnode.Load
			rng, gap := rand.New(rand.NewPCG(cc.Seed, 2)), 10*time.Millisecond/time.Duration(instances)
			cc.Nodes.Arrive(func() (func(), time.Duration) {
				nodes := slices.DeleteFunc(cc.Nodes.Nodes(), func(n *jatah.Node) bool { return n.Ready() != nil })
				if len(nodes) <= 3 {
					return func() {}, gap
				}
				api, _ := nodes[3+rng.IntN(len(nodes)-3)].Lookup("api")
				key := cc.Keys[rng.IntN(len(cc.Keys))]
				return func() { load.Do(func() jatah.Decision { return api.Take(cc.T.Context(), key, 1) }) }, gap
			})
			before := cc.Net.Stats().Packets
			replaceInstances(cc, stops[name])
			time.Sleep(2 * time.Second) // until the last killed nodes are removed
			calls := load.Flush()
			packets, percent := float64(cc.Net.Stats().Packets-before)/float64(len(calls)), calls.Percent(calls.Waited())
			denied := calls.Count(func(d testnode.Call) bool { return !d.OK && d.Err == nil })
			t.Logf("%s: %.1f%% of %d requests have waited, %.2f packets each", name, percent, len(calls), packets)
			if percent > 5 || denied > 0 {
				t.Errorf("%s: got %.1f%% waits and %d denials, want at most 5%% and none", name, percent, denied)
			}
		})
	}
}

func TestInstancesServeTheirSharesWithoutStatefulNodes(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	checked.Run(t, jatah.Limit{Name: "daily", Rate: jatah.PerDay(60)}, 0, func(cc *checked.Cluster) {
		startMixed(cc, 3)
		admits := func(h *checked.Host, key string, want int) {
			cc.T.Helper()
			expect.Equal(cc.T, "admitted of "+key+" at "+h.Name, limittest.Drain(h.Limiter(), key), want)
		}
		for _, h := range cc.Hosts[:3] {
			h.Crash()
		}
		time.Sleep(25 * time.Second) // beyond grace
		admits(cc.Hosts[3], "ada", 60/3)

		var log testlog.Log
		tune := cc.Tune
		cc.Tune = func(c *testnode.Config) {
			tune(c)
			if c.Node == "n7" {
				c.Logger = log.Logger()
			}
		}
		cc.Add(1)
		late := cc.Hosts[6]
		late.Open()
		cc.Within(4*time.Second, "a new instance is ready", func() bool { return late.Node().Ready() == nil })
		admits(late, "bob", 60)            // it cannot count the others
		time.Sleep(300 * time.Millisecond) // it warns after two ticks without a lease
		if got := log.Count(slog.LevelWarn, "members=1"); got != 1 {
			cc.T.Errorf("got %d warnings that count the members, want 1:\n%s", got, &log)
		}

		for _, h := range cc.Hosts[:3] {
			h.Open()
		}
		cc.WaitTogether(5*time.Second, 7)
		time.Sleep(time.Second)
		admits(cc.Hosts[4], "ada", 60-20)
		admits(cc.Hosts[4], "bob", 0)
	})
}

// Only the instances define the limits. One of them calls, and the other one observes.
func TestTheAPIOnInstances(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	for _, stateful := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			c, ctx := testnode.StartCluster(t, stateful, testnode.Config{}), t.Context()
			cfg := testnode.Config{Servers: testnode.Addrs(stateful), Limits: []jatah.Limit{
				{Name: "daily", Rate: jatah.PerDay(100), Fallback: jatah.FallbackWait},
				{Name: "child", Rate: jatah.PerMinute(100), Parent: "daily"},
				{Name: "jobs", Algorithm: jatah.Concurrency, Max: 1},
				{Name: "split", Rate: jatah.PerDay(30), Mode: jatah.Split},
			}}
			a, b := c.Start(4, cfg), c.Start(5, cfg)
			time.Sleep(time.Second)
			at := func(n *jatah.Node, name string) *jatah.Limiter { l, _ := n.Lookup(name); return l }
			leaves := func(call string, err error, want int64) {
				t.Helper()
				got, peekErr := at(b, "daily").Peek(ctx, "daily")
				if err = errors.Join(err, peekErr); err != nil || got.Remaining != want {
					t.Errorf("%d stateful nodes: %s leaves %d tokens (%v), want %d", stateful, call, got.Remaining, err, want)
				}
			}
			daily := at(a, "daily")
			leaves("Take", daily.Take(ctx, "daily", 10).Err, 90)
			leaves("Wait", daily.Wait(ctx, "daily", 10).Err, 80)
			leaves("Refund", daily.Refund(ctx, "daily", 5).Err, 85)
			leaves("Charge", daily.Charge(ctx, "daily", 15).Err, 70)
			leaves("a child's Take", at(a, "child").Take(ctx, "ada", 10).Err, 60)
			leaves("Reset", daily.Reset(ctx, "daily"), 100)
			err := a.SetOverride(ctx, "daily", jatah.Override{Key: "daily", Rate: jatah.PerDay(500)})
			leaves("a Take after SetOverride", errors.Join(err, at(b, "daily").Take(ctx, "daily", 1).Err), 499)

			permit, first := at(a, "jobs").Acquire(ctx, "ada", time.Minute)
			_, second := at(b, "jobs").Acquire(ctx, "ada", time.Minute)
			released := permit.Release(ctx)
			_, third := at(b, "jobs").Acquire(ctx, "ada", time.Minute)
			expect.Equal(t, "acquire, acquire, release, acquire", fmt.Sprint(first.OK, second.OK, released, third.OK),
				"true false <nil> true")
			expect.Equal(t, "left in mode split", at(a, "split").Take(ctx, "ada", 1).Remaining, 30/2-1)
			if _, err := a.Publish(ctx, jatah.Limit{Name: "new", Rate: jatah.PerDay(1)}); err != nil || at(b, "new") == nil {
				t.Errorf("Publish: got %v, want the limit on the other node", err)
			}
		})
	}
}
