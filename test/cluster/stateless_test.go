package clustertest

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// startMixed starts three stateful nodes and some stateless ones. Hosts that are added later are stateless too.
func (cc *checkedCluster) startMixed(stateless int) {
	cc.t.Helper()
	cc.tune = func(c *jatah.Config) {
		c.Join = testnode.Addrs(3)
		if cc.host(c.Node).number > 3 {
			c.Join, c.Servers = nil, c.Join
		}
	}
	cc.start(3 + stateless)
}

// replaceInstances is a deployment that replaces the stateless nodes, five at a time.
func (cc *checkedCluster) replaceInstances(stop func(*host)) {
	for old := range slices.Chunk(cc.up()[3:], 5) {
		cc.add(len(old))
		added := cc.hosts[len(cc.hosts)-len(old):]
		for _, h := range added {
			h.open()
		}
		for _, h := range added {
			testnode.WaitReady(cc.t, h.node())
		}
		atOnce(old, stop)
		time.Sleep(time.Second)
	}
}

func TestLosingStatelessNodesLosesNoQuota(t *testing.T) {
	t.Parallel()
	inCluster(t, 1, jatah.Limit{Name: "daily", Rate: jatah.PerDay(1000)}, 300, func(cc *checkedCluster) {
		cc.startMixed(scale.Pick(7, 20))
		want := int64(1000)
		takeAll := func(after string) {
			want -= 100
			for i, key := range cc.keys {
				instances := cc.up()[3:]
				d := instances[i%len(instances)].limiter().Take(cc.t.Context(), key, 100)
				if d.Source != jatah.SourceOwner || d.Remaining != want {
					cc.t.Fatalf("after %s, %s: got %v from %v, want %d left at the owner", after, key, d, d.Source, want)
				}
			}
		}
		takeAll("the start")
		cc.replaceInstances((*host).crash)
		takeAll("a deployment without Close")
		for _, h := range cc.up()[4:] {
			h.die()
		}
		takeAll("the loss of most hosts")
	})
}

// Each instance gets 100 requests a second, from users who send two a second. The burst is too small for the
// default mode.
func TestHybridStaysLocalDuringADeployment(t *testing.T) {
	t.Parallel()
	scale.SkipUnderRace(t)
	instances := scale.Pick(10, 20)
	stops := map[string]func(*host){"Close": (*host).leave, "kill": (*host).crash}
	limit := jatah.Limit{Name: "api", Rate: jatah.PerSecond(10), Burst: 20, Mode: jatah.Hybrid}
	for _, name := range scale.Rows(1, "kill", "Close") {
		inCluster(t, 1, limit, 50*instances, func(cc *checkedCluster) {
			cc.startMixed(instances)
			var requests, waited, denied atomic.Int64
			go func() {
				rng := rand.New(rand.NewPCG(cc.seed, 2))
				for ; !cc.done.Load(); time.Sleep(10 * time.Millisecond / time.Duration(instances)) {
					nodes := slices.DeleteFunc(cc.nodes.Nodes(), func(n *jatah.Node) bool { return n.Ready() != nil })
					if len(nodes) <= 3 {
						continue
					}
					api, _ := nodes[3+rng.IntN(len(nodes)-3)].Lookup("api")
					key := cc.keys[rng.IntN(len(cc.keys))]
					go func() {
						began := time.Now()
						if d := api.Take(cc.t.Context(), key, 1); !d.OK && d.Err == nil {
							denied.Add(1)
						}
						if requests.Add(1); time.Since(began) > 0 {
							waited.Add(1)
						}
					}()
				}
			}()
			before := cc.net.Stats().Packets
			cc.replaceInstances(stops[name])
			time.Sleep(2 * time.Second) // until the last killed nodes are removed
			packets := float64(cc.net.Stats().Packets-before) / float64(requests.Load())
			percent := 100 * float64(waited.Load()) / float64(requests.Load())
			t.Logf("%s: %.1f%% of %d requests have waited, %.2f packets each", name, percent, requests.Load(), packets)
			if percent > 5 || denied.Load() > 0 {
				t.Errorf("%s: got %.1f%% waits and %d denials, want at most 5%% and none", name, percent, denied.Load())
			}
		})
	}
}

func TestInstancesServeTheirSharesWithoutStatefulNodes(t *testing.T) {
	inCluster(t, 1, jatah.Limit{Name: "daily", Rate: jatah.PerDay(60)}, 0, func(cc *checkedCluster) {
		cc.startMixed(3)
		expect := func(h *host, key string, want int) {
			cc.t.Helper()
			if got := drain(h.limiter(), key); got != want {
				cc.t.Errorf("%s admitted %d requests of %s, want %d", h.name, got, key, want)
			}
		}
		for _, h := range cc.hosts[:3] {
			h.crash()
		}
		time.Sleep(25 * time.Second) // beyond grace
		expect(cc.hosts[3], "ada", 60/6)

		var log testlog.Log
		tune := cc.tune
		cc.tune = func(c *jatah.Config) {
			tune(c)
			if c.Node == "n7" {
				c.Logger = log.Logger()
			}
		}
		cc.add(1)
		late := cc.hosts[6]
		late.open()
		cc.within(4*time.Second, "a new instance is ready", func() bool { return late.node().Ready() == nil })
		expect(late, "bob", 60) // it cannot count the others
		time.Sleep(ms(300))     // it warns after two ticks without a lease
		if got := log.Count(slog.LevelWarn, "share=1/1"); got != 1 {
			cc.t.Errorf("got %d warnings that name the share, want 1:\n%s", got, &log)
		}

		for _, h := range cc.hosts[:3] {
			h.open()
		}
		cc.together(5*time.Second, 7)
		time.Sleep(time.Second)
		expect(cc.hosts[4], "ada", 60-10)
		expect(cc.hosts[4], "bob", 0)
	})
}

// Only the stateless nodes define the limits. One of them calls, and the other one observes.
func TestTheAPIOnStatelessNodes(t *testing.T) {
	for _, stateful := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			c, ctx := testnode.StartCluster(t, stateful, jatah.Config{}), t.Context()
			cfg := jatah.Config{Servers: testnode.Addrs(stateful), Limits: []jatah.Limit{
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
			reservation, d := daily.Reserve(ctx, "daily", 50, time.Minute)
			leaves("Reserve", d.Err, 10)
			leaves("Commit", reservation.Commit(ctx, 20).Err, 40)
			leaves("Reset", daily.Reset(ctx, "daily"), 100)
			err := a.SetOverride(ctx, "daily", jatah.Override{Key: "daily", Rate: jatah.PerDay(500)})
			leaves("a Take after SetOverride", errors.Join(err, at(b, "daily").Take(ctx, "daily", 1).Err), 499)

			permit, first := at(a, "jobs").Acquire(ctx, "ada", time.Minute)
			_, second := at(b, "jobs").Acquire(ctx, "ada", time.Minute)
			released := permit.Release(ctx)
			_, third := at(b, "jobs").Acquire(ctx, "ada", time.Minute)
			if got, want := fmt.Sprint(first.OK, second.OK, released, third.OK), "true false <nil> true"; got != want {
				t.Errorf("acquire, acquire, release, acquire: got %s, want %s", got, want)
			}
			if got, want := at(a, "split").Take(ctx, "ada", 1).Remaining, int64(30/(stateful+2)-1); got != want {
				t.Errorf("mode split leaves %d tokens, want %d", got, want)
			}
			if _, err := a.Publish(ctx, jatah.Limit{Name: "new", Rate: jatah.PerDay(1)}); err != nil || at(b, "new") == nil {
				t.Errorf("Publish: got %v, want the limit on the other node", err)
			}
		})
	}
}
