package clustertest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// withTwoInstances runs f on three servers, and two instances that have the same Config and no limits of their own.
func withTwoInstances(t *testing.T, f func(t *testing.T, c *testnode.Cluster, a, b *jatah.Node)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server := jatah.Config{Join: testnode.Addrs(3), Grace: jatah.Never, Limits: []jatah.Limit{
			{Name: "daily", Rate: jatah.PerDay(100), Plans: map[string]jatah.Plan{"pro": {Rate: jatah.PerDay(200)}}},
			{Name: "paced", Rate: jatah.PerSecond(1)},
			{Name: "jobs", Algorithm: jatah.Concurrency, Max: 1},
		}}
		c := testnode.NewCluster(t, 1)
		testnode.WaitReady(t, c.Open(1, server), c.Open(2, server), c.Open(3, server))
		cfg := jatah.Config{Node: "app", Servers: testnode.Addrs(3)}
		a, b := c.Start(4, cfg), c.Start(5, cfg)
		time.Sleep(time.Second)
		f(t, c, a, b)
	})
}

func TestEveryDecisionWorksOnAnInstance(t *testing.T) {
	withTwoInstances(t, func(t *testing.T, _ *testnode.Cluster, a, b *jatah.Node) {
		ctx, here, there := t.Context(), limiterAt(a, "daily"), limiterAt(b, "daily")
		requests := []jatah.Request{{Limiter: here, Key: "k", Cost: 10}, {Limiter: here, Key: "other", Cost: 1}}
		wantOK(t, "Take", here.Take(ctx, "k", 10))
		wantOK(t, "Charge", here.Charge(ctx, "k", 10))
		wantOK(t, "Refund", here.Refund(ctx, "k", 5))
		wantOK(t, "Batch", a.Batch(ctx, requests)[0])
		expect.Equal(t, "TakeAll", a.TakeAll(ctx, requests).OK, true)
		all, _ := a.ReserveAll(ctx, time.Minute, requests)
		expect.Is(t, "Cancel", all.Cancel(ctx).Err, nil)
		made, _ := here.Reserve(ctx, "k", 20, time.Minute)
		found, err := b.Reservation(made.ID())
		expect.Is(t, "Reservation", err, nil)
		expect.Is(t, "Commit at the other instance", found.Commit(ctx, 5).Err, nil)
		time.Sleep(time.Second)
		wantLeft(t, there, "k", 60)

		expect.Equal(t, "the rest", drain(there, "k"), 60)
		expect.Is(t, "Reset", here.Reset(ctx, "k"), nil)
		time.Sleep(10 * time.Millisecond)
		wantOK(t, "a take after the reset", there.Take(ctx, "k", 1))
		wantOK(t, "Plan", plan(t, here, "pro").Take(ctx, "pro", 200))
		wantOK(t, "With", with(t, here, jatah.Plan{Rate: jatah.PerDay(300)}).Take(ctx, "custom", 300))

		began := time.Now()
		wantOK(t, "Wait", limiterAt(a, "paced").Wait(ctx, "k", 1))
		wantOK(t, "the next Wait", limiterAt(b, "paced").Wait(ctx, "k", 1))
		expect.InRange(t, "time waited", time.Since(began), time.Second, 1200*time.Millisecond)

		permit, d := limiterAt(a, "jobs").Acquire(ctx, "k", 0)
		wantOK(t, "Acquire", d)
		_, d = limiterAt(b, "jobs").Acquire(ctx, "k", 0)
		expect.Equal(t, "a second permit", d.OK, false)
		_, err = permit.Renew(ctx, 0)
		expect.Is(t, "Renew", err, nil)
		expect.Is(t, "Release", permit.Release(ctx), nil)
		_, d = limiterAt(b, "jobs").Acquire(ctx, "k", 0)
		wantOK(t, "Acquire after the release", d)
	})
}

func TestAnInstanceChangesLimitsForAll(t *testing.T) {
	withTwoInstances(t, func(t *testing.T, _ *testnode.Cluster, a, b *jatah.Node) {
		ctx := t.Context()
		_, err := a.Publish(ctx, dailyOf("daily", 1))
		expect.ErrorSays(t, "publishing a name of the servers", err, jatah.ErrInvalidLimit, "its servers")
		published, err := a.Publish(ctx, dailyOf("new", 3))
		expect.Is(t, "Publish", err, nil)
		expect.Equal(t, "admitted at the other instance", drain(limiterAt(b, "new"), "k"), 3)
		expect.Is(t, "Unpublish", b.Unpublish(ctx, "new"), nil)
		expect.Is(t, "a take afterwards", published.Take(ctx, "k", 1).Err, jatah.ErrUnknownLimit)

		block := jatah.Override{Key: "bot", Block: true}
		setOverride(t, a, "daily", block, jatah.Override{Key: "vip", Plan: "pro"})
		expect.Equal(t, "blocked", limiterAt(b, "daily").Take(ctx, "bot", 1).Blocked, true)
		wantOK(t, "a raised quota", limiterAt(b, "daily").Take(ctx, "vip", 200))
		expect.Equal(t, "Overrides", len(b.Overrides("daily")), 2)
		expect.Is(t, "RemoveOverride", b.RemoveOverride(ctx, "daily", block), nil)
		_, blocked := a.LookupOverride("daily", block)
		expect.Equal(t, "blocked afterwards", blocked, false)
	})
}

func TestAnInstanceForgetsServersAndCloses(t *testing.T) {
	withTwoInstances(t, func(t *testing.T, c *testnode.Cluster, a, b *jatah.Node) {
		ctx := t.Context()
		expect.Equal(t, "Addr", a.Addr(), "")
		expect.Equal(t, "the names differ", a.Name() != b.Name(), true)
		expect.ErrorSays(t, "forgetting a live server", a.Forget(ctx, "n2"), jatah.ErrInvalid, "alive")
		expect.ErrorSays(t, "forgetting a stranger", a.Forget(ctx, "n9"), jatah.ErrInvalid, "unknown")

		c.Net.Isolate(testnode.Addr(1))
		c.Net.Isolate(testnode.Addr(2))
		time.Sleep(30 * time.Second)
		expect.Equal(t, "lease without a majority", a.Inspect().Info().Lease, 0)
		expect.Is(t, "Ready", a.Ready(), nil)
		expect.Is(t, "forgetting n1", a.Forget(ctx, "n1"), nil)
		expect.Is(t, "forgetting n2", a.Forget(ctx, "n2"), nil)
		time.Sleep(10 * time.Second)
		expect.Equal(t, "it has a lease again", a.Inspect().Info().Lease > 0, true)

		expect.Is(t, "Close", a.Close(), nil)
		<-a.Done()
		expect.Is(t, "Err", a.Err(), jatah.ErrClosed)
		expect.Is(t, "SetLimits after Close", a.SetLimits(), jatah.ErrClosed)
		c.Crash(3)
		expect.Is(t, "Forget without servers", b.Forget(ctx, "n3"), jatah.ErrUnreachable)
	})
}
