package clustertest

import (
	"context"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// callsOf returns the error of each call that a limit of tokens supports.
func callsOf(ctx context.Context, n *jatah.Node, l *jatah.Limiter) map[string]error {
	reqs := []jatah.Request{{Limiter: l, Key: "k", Cost: 1}}
	_, peekErr := l.Peek(ctx, "k")
	_, reserved := l.Reserve(ctx, "k", 1, 0)
	_, planErr := l.Plan("")
	_, withErr := l.With(jatah.Plan{Rate: jatah.PerMinute(200)})
	return map[string]error{
		"Take": l.Take(ctx, "k", 1).Err, "Wait": l.Wait(ctx, "k", 1).Err, "Charge": l.Charge(ctx, "k", 1).Err,
		"Refund": l.Refund(ctx, "k", 1).Err, "Reset": l.Reset(ctx, "k"), "Peek": peekErr, "Reserve": reserved.Err,
		"TakeAll": n.TakeAll(ctx, reqs).Err, "Batch": n.Batch(ctx, reqs)[0].Err, "Plan": planErr, "With": withErr,
	}
}

func wantCalls(t *testing.T, when string, n *jatah.Node, want error, limiters ...*jatah.Limiter) {
	t.Helper()
	for i, l := range limiters {
		for call, err := range callsOf(t.Context(), n, l) {
			expect.Is(t, fmt.Sprintf("%s, %s of limiter %d", when, call, i), err, want)
		}
	}
}

func TestALimiterStandsForItsName(t *testing.T) {
	total := jatah.Limit{Name: "total", Rate: jatah.PerMinute(1000)}
	api := jatah.Limit{Name: "api", Rate: jatah.PerMinute(100), Parent: "total",
		Plans: map[string]jatah.Plan{"pro": {Rate: jatah.PerMinute(500)}}}
	window := api
	window.Algorithm, window.Mode, window.Parent = jatah.FixedWindow, jatah.Strict, ""
	for way, set := range map[string]func(*testing.T, *jatah.Node, ...jatah.Limit){
		"SetLimits": setLimits,
		"Publish": func(t *testing.T, n *jatah.Node, limits ...jatah.Limit) {
			for _, old := range n.Limits() { // the child sorts first
				expect.Is(t, "Unpublish", n.Unpublish(t.Context(), old.Name), nil)
			}
			for _, l := range limits {
				_, err := n.Publish(t.Context(), l)
				expect.Is(t, "Publish", err, nil)
			}
		},
	} {
		t.Run(way, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n, ctx := testnode.Start(t, jatah.Config{}), t.Context()
				l, defined := n.Lookup("api")
				expect.Equal(t, "defined at first", defined, false)
				expect.Equal(t, "name", l.Name(), "api")
				wantCalls(t, "at first", n, jatah.ErrUnknownLimit, l)
				_, d := l.Acquire(ctx, "k", 0)
				expect.Is(t, "Acquire at first", d.Err, jatah.ErrUnknownLimit)

				set(t, n, total, api)
				pro, own := plan(t, l, "pro"), with(t, l, jatah.Plan{Rate: jatah.PerMinute(300)})
				for _, next := range [][]jatah.Limit{{total, api}, {window}, {total, api}} {
					set(t, n)
					wantCalls(t, "without the limit", n, jatah.ErrUnknownLimit, l, pro, own)
					set(t, n, next...)
					wantCalls(t, "with the limit", n, nil, l, pro, own)
					for quota, l := range map[int64]*jatah.Limiter{100: l, 500: pro, 300: own} {
						expect.Is(t, "Reset", l.Reset(ctx, "new"), nil)
						wantAllowed(t, "a new key", l.Take(ctx, "new", 1), quota-1)
					}
				}

				set(t, n)
				set(t, n, jatah.Limit{Name: "api", Algorithm: jatah.Concurrency, Max: 2})
				permit, d := pro.Acquire(ctx, "k", 0)
				wantAllowed(t, "Acquire", d, 1)
				set(t, n)
				set(t, n, total, api)
				expect.Is(t, "Release under a rate", permit.Release(ctx), jatah.ErrPermit)
				wantCalls(t, "after permits", n, nil, l, pro, own)
			})
		})
	}
}

// The child is the node's own, so Unpublish does not protect its parent.
func TestAChildFailsWhileItsParentIsUndefined(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := testnode.Start(t, jatah.Config{})
		ctx, total := t.Context(), jatah.Limit{Name: "total", Rate: jatah.PerMinute(10)}
		_, err := n.Publish(ctx, total)
		expect.Is(t, "Publish", err, nil)
		api := mustLimit(t, n, jatah.Limit{Name: "api", Rate: jatah.PerMinute(100), Parent: "total"})
		expect.Is(t, "Unpublish", n.Unpublish(ctx, "total"), nil)
		own := with(t, api, jatah.Plan{Rate: jatah.PerMinute(200)})
		for _, l := range []*jatah.Limiter{api, own} {
			expect.Is(t, "Take", l.Take(ctx, "k", 1).Err, jatah.ErrUnknownLimit)
			expect.Is(t, "Wait", l.Wait(ctx, "k", 1).Err, jatah.ErrUnknownLimit)
		}
		_, err = n.Publish(ctx, total)
		expect.Is(t, "Publish", err, nil)
		expect.Equal(t, "allowed under the parent", drain(own, "k")+drain(api, "other"), 10)
	})
}

func TestWorkInProgressOutlivesASlip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limits := []jatah.Limit{{Name: "api", Rate: jatah.PerDay(100)},
			{Name: "jobs", Algorithm: jatah.Concurrency, Max: 2, TTL: 10 * time.Second}}
		c, ctx := testnode.StartCluster(t, 3, jatah.Config{Limits: limits}), t.Context()
		for _, n := range c.Nodes() {
			api, jobs, key := limiterAt(n, "api"), limiterAt(n, "jobs"), n.Name()
			reservation, _ := api.Reserve(ctx, key, 100, 0)
			long, _ := jobs.Acquire(ctx, key, time.Second)
			short, _ := jobs.Acquire(ctx, key, 0)
			blocks := []jatah.Override{{Key: "pardoned", Block: true}, {Prefix: "p", Block: true}}
			setOverride(t, n, "api", blocks...)
			waited := make(chan error)
			go func() { waited <- api.Wait(context.Background(), key, 1).Err }()
			time.Sleep(ms(100))

			setLimits(t, n)
			expect.Is(t, "Wait", <-waited, jatah.ErrUnknownLimit)
			expect.Is(t, "Commit", reservation.Commit(ctx, 40).Err, jatah.ErrUnknownLimit)
			expect.Is(t, "Release", short.Release(ctx), nil)
			_, err := long.Renew(ctx, 0)
			expect.Is(t, "Renew", err, nil)
			for _, block := range blocks {
				expect.Is(t, "RemoveOverride", n.RemoveOverride(ctx, "api", block), nil)
			}
			for _, other := range c.Nodes() {
				if other != n {
					setOverride(t, other, "api", jatah.Override{Key: "blocked by " + key, Block: true})
				}
			}
			time.Sleep(2 * time.Second)

			setLimits(t, n, limits...)
			expect.Is(t, "second Commit", reservation.Commit(ctx, 40).Err, nil)
			expect.InRange(t, "left after the commit", peek(t, api, key).Remaining, 59, 60)
			expect.Equal(t, "permits", peek(t, jobs, key).Held, 1)
			wantOK(t, "a key whose block was removed", api.Take(ctx, "pardoned", 1))
			expect.Equal(t, "a new block applies", api.Take(ctx, "blocked by "+key, 1).Blocked, true)
		}
	})
}

// startInstances adds stateless nodes to a cluster of three, and returns them.
func startInstances(c *testnode.Cluster, count int, cfg jatah.Config) (instances []*jatah.Node) {
	cfg.Servers = testnode.Addrs(3)
	for range count {
		instances = append(instances, c.Start(len(c.Nodes())+1, cfg))
	}
	return instances
}

// All instances flood some keys, while the limit is misspelt three times for two seconds.
func TestASlipAdmitsNothingExtra(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		limit    jatah.Limit
		from, to int // the nodes that get the mistake
	}{
		"everywhere":  {jatah.Limit{Rate: jatah.PerMinute(100)}, 0, 6},
		"servers":     {jatah.Limit{Rate: jatah.PerMinute(100)}, 0, 3},
		"instances":   {jatah.Limit{Rate: jatah.PerMinute(100)}, 3, 6},
		"with grants": {jatah.Limit{Rate: jatah.PerSecond(20), Burst: 8}, 2, 5},
		"a quota":     {jatah.Limit{Rate: jatah.PerDay(100), Mode: jatah.Hybrid}, 0, 6},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				api, typo := c.limit, c.limit
				api.Name, typo.Name = "api", "apii"
				cfg := jatah.Config{Limits: []jatah.Limit{api}}
				cluster := testnode.StartCluster(t, 3, cfg)
				if c.from == 3 { // a limit of the servers would hide the slip
					for _, server := range cluster.Nodes() {
						setLimits(t, server)
					}
				}
				instances := startInstances(cluster, 3, cfg)
				const lasts = 12 * time.Second
				var allowed [3]atomic.Int64
				var callers sync.WaitGroup
				end := time.Now().Add(lasts)
				for _, n := range instances {
					l := limiterAt(n, "api")
					for key := range allowed {
						callers.Go(func() {
							for ; time.Now().Before(end); time.Sleep(ms(40)) {
								if l.Take(t.Context(), fmt.Sprint(key), 1).OK {
									allowed[key].Add(1)
								}
							}
						})
					}
				}
				// The first slip comes before the keys run out.
				for _, pause := range []time.Duration{ms(450), ms(1030), ms(70)} {
					time.Sleep(pause)
					for _, l := range []jatah.Limit{typo, api} {
						for _, n := range cluster.Nodes()[c.from:c.to] {
							setLimits(t, n, l)
						}
						if l.Name == typo.Name {
							time.Sleep(2 * time.Second)
						}
					}
				}
				callers.Wait()
				burst := limiterAt(instances[0], "api").Limit().Burst
				perSecond := float64(api.Rate.Count) / api.Rate.Per.Seconds()
				most := burst + int64(perSecond*lasts.Seconds())
				least := burst + int64(perSecond*3) // the last slip ended over four seconds ago
				for key := range allowed {
					expect.InRange(t, "allowed", allowed[key].Load(), least, most)
				}
			})
		})
	}
}

// A flooded key has a cached denial when its limit goes. That ends with the limit, and the next flood gets a new one.
func TestHotKeysAfterASlip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := jatah.Limit{Name: "api", Rate: jatah.PerDay(10), Mode: jatah.Strict}
		cfg := jatah.Config{Limits: []jatah.Limit{api}}
		c := testnode.StartCluster(t, 3, jatah.Config{}) // a limit of the servers would hide the slip
		n := startInstances(c, 1, cfg)[0]
		l := limiterAt(n, "api")
		for range 3 {
			var allowed, local int
			for range 100 {
				if d := l.Take(t.Context(), "k", 1); d.OK {
					allowed++
				} else if d.Source == jatah.SourceLocal {
					local++
				}
				time.Sleep(ms(1))
			}
			expect.Equal(t, "allowed", allowed, 10)
			expect.InRange(t, "local denials", local, 80, 90)

			api.Rate.Count += 10
			setLimits(t, n)
			setLimits(t, n, api)
		}
	})
}

// What the fallback has admitted reaches the owner, even if the fault ends while the limit is undefined.
func TestASlipKeepsTheBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := jatah.Config{Limits: []jatah.Limit{{Name: "api", Rate: jatah.PerDay(100)}}}
		c := testnode.StartCluster(t, 3, jatah.Config{}) // a limit of the servers would hide the slip
		n := startInstances(c, 1, cfg)[0]
		c.Net.Isolate(testnode.Addr(4))
		wantOK(t, "a take by the fallback", limiterAt(n, "api").Take(t.Context(), "k", 10))
		setLimits(t, n)
		c.Net.Heal()
		time.Sleep(5 * time.Second)
		setLimits(t, n, cfg.Limits...)
		time.Sleep(time.Second)
		wantLeft(t, limiterAt(n, "api"), "k", 90)
	})
}

func TestUndefinedNamesTakeNoMemory(t *testing.T) {
	n, _ := lone(t, jatah.Limit{Name: "api", Rate: jatah.PerMinute(100)})
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	const names, size = 5000, 2000
	before := heap()
	for i := range names {
		l, _ := n.Lookup(fmt.Sprint(i, strings.Repeat("x", size)))
		l.Take(t.Context(), "k", 1)
	}
	for deadline := time.Now().Add(time.Minute); heap()-before > names*size/10; { // cleanups run in the background
		if time.Now().After(deadline) {
			t.Fatalf("%d names that nobody keeps take %d bytes", names, heap()-before)
		}
	}
	expect.Equal(t, "limits in the statistics", len(n.Inspect().Stats().Limits), 1)
}
