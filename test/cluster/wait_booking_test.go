package clustertest

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// Callers offer twice the rate for 20 s, and hang up after 1 s. Their bookings often go to a call that costs more.
func TestCanceledWaitsOfMixedCostsKeepTheRate(t *testing.T) {
	inCluster(t, 1, jatah.Limit{Name: "api", Rate: jatah.PerSecond(100)}, 1, func(cc *checkedCluster) {
		cc.start(3)
		var all sync.WaitGroup
		var passed atomic.Int64
		costs := rand.New(rand.NewPCG(1, 1))
		for i := range 400 {
			cost := 1 + costs.Int64N(20)
			ctx, cancel := context.WithCancel(context.Background())
			time.AfterFunc(time.Second, cancel)
			all.Go(func() {
				if cc.hosts[i%3].limiter().Wait(ctx, "k", cost).OK {
					passed.Add(cost)
				}
			})
			time.Sleep(ms(50))
		}
		all.Wait()
		if got := passed.Load(); got < 1900 || got > 2200 {
			cc.problem("%d tokens passed, want 1900 to 2200", got)
		}
	})
}

func TestWaitsThatMayPassShareRoundTrips(t *testing.T) {
	for name, limit := range map[string]jatah.Limit{
		"slow bucket": {Rate: jatah.PerHour(100)},
		"window":      {Rate: jatah.PerHour(100), Algorithm: jatah.FixedWindow},
		"dry run":     {Rate: jatah.PerHour(1), DryRun: true},
	} {
		limit.Name, limit.Mode = "api", jatah.Strict
		inCluster(t, 1, limit, 1, func(cc *checkedCluster) {
			cc.start(3)
			cc.nodes.SetConditions(simnet.Conditions{DelayMin: ms(2), DelayMax: ms(2)})
			l := cc.others(cc.owner("k"))[0].limiter()
			began := cc.now()
			var all sync.WaitGroup
			for range 100 {
				all.Go(func() {
					if d := l.Wait(context.Background(), "k", 1); !d.OK {
						cc.problem("%s: got %v, want OK", name, d)
					}
				})
			}
			all.Wait()
			if took := cc.now() - began; took > ms(20) {
				cc.problem("%s: 100 calls took %v, want at most 20ms", name, took)
			}
		})
	}
}

func TestAWaitAtTheParentFollowsChangesOfTheChild(t *testing.T) {
	free := jatah.Limit{Name: "api", Rate: jatah.PerSecond(100)}
	child, total := free, jatah.Limit{Name: "total", Rate: jatah.PerMinute(1)}
	child.Parent = total.Name
	ctx := context.Background()
	for name, c := range map[string]struct {
		change func(*jatah.Node) error
		wantOK bool
		within time.Duration
	}{
		"detached": {func(n *jatah.Node) error { return n.SetLimits(free, total) }, true, 3 * time.Second},
		"blocked": {func(n *jatah.Node) error {
			return n.SetOverride(ctx, "api", jatah.Override{Key: "k", Block: true})
		}, false, 61 * time.Second},
	} {
		inCluster(t, 1, free, 1, func(cc *checkedCluster) {
			cc.start(1)
			node, l := cc.hosts[0].node(), cc.hosts[0].limiter()
			expect.Is(cc.t, name+": SetLimits", node.SetLimits(child, total), nil)
			l.Take(ctx, "k", 1)
			time.AfterFunc(time.Second, func() {
				expect.Is(cc.t, name+": the change", c.change(node), nil)
			})
			began := cc.now()
			d := l.Wait(ctx, "k", 1)
			if took := cc.now() - began; d.OK != c.wantOK || took > c.within {
				cc.problem("%s: got %v after %v, want OK = %t within %v", name, d, took, c.wantOK, c.within)
			}
		})
	}
}

// Seven stateless nodes share 100/min while the three stateful ones are replaced. Some of the callers hang up.
func TestStatelessNodesShareARateThroughADeployment(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const interval = 600 * time.Millisecond
		cfg := jatah.Config{Limits: []jatah.Limit{{Name: "out", Rate: jatah.PerMinute(100), Burst: 1}}}
		c := testnode.StartCluster(t, 3, cfg)
		cfg.Servers = testnode.Addrs(3)
		for i := 4; i <= 10; i++ {
			c.Start(i, cfg)
		}
		ctx, stop := cancelAfter(t.Context(), 70*interval-interval/2)
		defer stop()
		var workers sync.WaitGroup
		var last atomic.Int64
		var passed [7]atomic.Int64
		for i := range 2 * len(passed) {
			l, _ := c.Node(4 + i/2).Lookup("out")
			workers.Go(func() {
				for ctx.Err() == nil {
					call, cancel := cancelAfter(ctx, []time.Duration{ms(1013), time.Minute}[i%2])
					if l.Wait(call, "k", 1).OK {
						passed[i/2].Add(1)
						now := time.Now().UnixNano()
						if gap := time.Duration(now - last.Swap(now)); gap < interval-ms(10) {
							t.Errorf("got a gap of %v between two calls, want %v", gap, interval)
						}
					}
					cancel()
				}
			})
		}
		for i := 1; i <= 3; i++ {
			time.Sleep(5 * time.Second)
			c.Node(i).Close()
			c.Restart(i)
		}
		workers.Wait()
		for i := range passed {
			expect.InRange(t, "calls of a node", passed[i].Load(), 9, 11)
		}
	})
}
