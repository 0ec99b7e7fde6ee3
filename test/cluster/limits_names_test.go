package cluster_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func TestWorkInProgressOutlivesASlip(t *testing.T) {
	scale.SkipIfQuick(t)
	simulate(t, func(t *testing.T) {
		limits := []jatah.Limit{{Name: "api", Rate: jatah.PerDay(100)},
			{Name: "jobs", Algorithm: jatah.Concurrency, Max: 2, TTL: 10 * time.Second}}
		c, ctx := testnode.StartCluster(t, 3, testnode.Config{Limits: limits}), t.Context()
		for _, n := range c.Nodes() {
			api, jobs, key := limittest.Resolve(n, "api"), limittest.Resolve(n, "jobs"), n.Name()
			api.Take(ctx, key, 100)
			long, _ := jobs.Acquire(ctx, key, time.Second)
			short, _ := jobs.Acquire(ctx, key, 0)
			blocks := []jatah.Override{{Key: "pardoned", Block: true}, {Prefix: "p", Block: true}}
			limittest.SetOverride(t, n, "api", blocks...)
			waited := make(chan error)
			go func() { waited <- api.Wait(context.Background(), key, 1).Err }()
			time.Sleep(100 * time.Millisecond)

			limittest.SetLimits(t, n)
			expect.Is(t, "Wait", <-waited, jatah.ErrUnknownLimit)
			expect.Is(t, "Refund", api.Refund(ctx, key, 60).Err, jatah.ErrUnknownLimit)
			expect.Is(t, "Release", short.Release(ctx), nil)
			_, err := long.Renew(ctx, 0)
			expect.Is(t, "Renew", err, nil)
			for _, block := range blocks {
				expect.Is(t, "RemoveOverride", n.RemoveOverride(ctx, "api", block), nil)
			}
			for _, other := range c.Nodes() {
				if other != n {
					limittest.SetOverride(t, other, "api", jatah.Override{Key: "blocked by " + key, Block: true})
				}
			}
			time.Sleep(2 * time.Second)

			limittest.SetLimits(t, n, limits...)
			expect.Is(t, "second Refund", api.Refund(ctx, key, 60).Err, nil)
			expect.InRange(t, "left after the refund", limittest.Peek(t, api, key).Remaining, 59, 60)
			expect.Equal(t, "permits", limittest.Peek(t, jobs, key).Held, 1)
			limittest.WantOK(t, "a key whose block was removed", api.Take(ctx, "pardoned", 1))
			expect.Equal(t, "a new block applies", api.Take(ctx, "blocked by "+key, 1).Blocked, true)
		}
	})
}

// All instances flood some keys, while the limit is misspelt three times for two seconds.
func TestASlipAdmitsNothingExtra(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	for _, c := range scale.Rows(1, []struct {
		name     string
		limit    jatah.Limit
		from, to int // the nodes that get the mistake
	}{
		{"everywhere", jatah.Limit{Rate: jatah.PerMinute(100)}, 0, 6},
		{"servers", jatah.Limit{Rate: jatah.PerMinute(100)}, 0, 3},
		{"instances", jatah.Limit{Rate: jatah.PerMinute(100)}, 3, 6},
		{"with grants", jatah.Limit{Rate: jatah.PerSecond(20), Burst: 8}, 2, 5},
		{"a quota", jatah.Limit{Rate: jatah.PerDay(100), Mode: jatah.Hybrid}, 0, 6},
	}...) {
		simulateCase(t, c.name, func(t *testing.T) {
			api, typo := c.limit, c.limit
			api.Name, typo.Name = "api", "apii"
			cfg := testnode.Config{Limits: []jatah.Limit{api}}
			cluster := testnode.StartCluster(t, 3, cfg)
			if c.from == 3 { // a limit of the servers would hide the slip
				setLimitsAt(t, cluster.Nodes())
			}
			instances := cluster.Grow(3, testnode.Config{Limits: cfg.Limits, Servers: testnode.Addrs(3)})
			const lasts = 12 * time.Second
			var allowed [3]atomic.Int64
			var callers sync.WaitGroup
			end := time.Now().Add(lasts)
			for _, l := range cluster.Route("api", instances...).Limiters {
				for key := range allowed {
					callers.Go(func() {
						for ; time.Now().Before(end); time.Sleep(40 * time.Millisecond) {
							if l.Take(t.Context(), fmt.Sprint(key), 1).OK {
								allowed[key].Add(1)
							}
						}
					})
				}
			}
			// The first slip comes before the keys run out.
			for _, pause := range []time.Duration{450 * time.Millisecond, 1030 * time.Millisecond, 70 * time.Millisecond} {
				time.Sleep(pause)
				for _, l := range []jatah.Limit{typo, api} {
					setLimitsAt(t, cluster.Nodes()[c.from:c.to], l)
					if l.Name == typo.Name {
						time.Sleep(2 * time.Second)
					}
				}
			}
			callers.Wait()
			burst := cluster.Limiter(4, "api").Limit().Burst
			perSecond := float64(api.Rate.Count) / api.Rate.Per.Seconds()
			most := burst + int64(perSecond*lasts.Seconds())
			least := burst + int64(perSecond*3) // the last slip ended over four seconds ago
			for key := range allowed {
				expect.InRange(t, "allowed", allowed[key].Load(), least, most)
			}
		})
	}
}

// A flooded key has a cached denial when its limit goes. That ends with the limit, and the next flood gets a new one.
func TestHotKeysAfterASlip(t *testing.T) {
	simulate(t, func(t *testing.T) {
		api := jatah.Limit{Name: "api", Rate: jatah.PerDay(10), Mode: jatah.Strict}
		c := threeNodes(t) // a limit of the servers would hide the slip
		n := c.Start(4, testnode.Config{Limits: []jatah.Limit{api}, Servers: testnode.Addrs(3)})
		route := c.Route("api", 4)
		for range 3 {
			calls := route.Send("k", 100, time.Millisecond)
			local := calls.Count(func(d testnode.Call) bool { return !d.OK && d.Source == jatah.SourceLocal })
			expect.Equal(t, "allowed", calls.Allowed(), 10)
			expect.InRange(t, "local denials", local, 80, 90)

			api.Rate.Count += 10
			limittest.SetLimits(t, n)
			limittest.SetLimits(t, n, api)
			time.Sleep(10 * time.Millisecond) // until the servers have adopted it
		}
	})
}

// What the fallback has admitted reaches the owner, even if the fault ends while the limit is undefined.
func TestASlipKeepsTheBacklog(t *testing.T) {
	scale.SkipIfQuick(t)
	simulate(t, func(t *testing.T) {
		cfg := testnode.Config{Limits: []jatah.Limit{dailyOf("api", 100)}, Servers: testnode.Addrs(3)}
		c := threeNodes(t) // a limit of the servers would hide the slip
		n := c.Start(4, cfg)
		c.Isolate(4)
		limittest.WantOK(t, "a take by the fallback", limittest.Resolve(n, "api").Take(t.Context(), "k", 10))
		limittest.SetLimits(t, n)
		c.Net.Heal()
		time.Sleep(5 * time.Second)
		limittest.SetLimits(t, n, cfg.Limits...)
		time.Sleep(time.Second)
		limittest.WantLeft(t, limittest.Resolve(n, "api"), "k", 90)
	})
}
