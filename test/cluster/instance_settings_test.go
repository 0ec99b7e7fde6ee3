package clustertest

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func TestServersExcludeTheSettingsOfAStatefulNode(t *testing.T) {
	for field, cfg := range map[string]jatah.Config{
		"Bind":      {Bind: "127.0.0.1:0"},
		"Advertise": {Advertise: "127.0.0.1:1"},
		"Join":      {Join: []string{"127.0.0.1:1"}},
		"StateDir":  {StateDir: t.TempDir()},
	} {
		cfg.Servers = []string{"127.0.0.1:1"}
		_, err := jatah.Start(t.Context(), cfg)
		expect.ErrorSays(t, field, err, jatah.ErrConfig, "remove "+field)
	}
}

// wantLocalTakes checks that an instance has a lease, and soon decides new keys of a limit by itself.
func wantLocalTakes(t *testing.T, instance *jatah.Node, limit string) {
	t.Helper()
	expect.Equal(t, "it has a lease", instance.Inspect().Info().Lease > 0, true)
	for i := range 40 {
		d := limiterAt(instance, limit).Take(t.Context(), fmt.Sprint("new", i), 1)
		if isFallback(d.Source) || i >= 30 && d.Source != jatah.SourceLocal {
			t.Errorf("take %d: got %v, want no fallback, and local decisions in the end", i, d)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func TestAnInstanceAdoptsTheSettingsOfTheServers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const interval = 200 * time.Millisecond
		var log testlog.Log
		c := testnode.NewCluster(t, 1)
		early := c.Start(2, jatah.Config{Servers: testnode.Addrs(1), SyncInterval: interval})
		mismatched := c.Start(3, jatah.Config{Servers: testnode.Addrs(1), Logger: log.Logger()})
		c.Start(1, jatah.Config{SyncInterval: interval, Profile: "wan", RedisCluster: true,
			Limits: []jatah.Limit{{Name: "api", Rate: jatah.PerSecond(1000)}}})
		late := c.Start(4, jatah.Config{Servers: testnode.Addrs(1)})
		time.Sleep(6 * time.Second)
		for _, instance := range []*jatah.Node{early, late} {
			expect.Equal(t, "profile wan", testnode.Internal(instance).Engine().Info().WAN, true)
			expect.Equal(t, "sync interval", testnode.Internal(instance).Core().SyncInterval, interval)
			wantLocalTakes(t, instance, "api")
		}
		if mismatched.Inspect().Info().Lease > 0 || !strings.Contains(log.String(), "restart it") {
			t.Errorf("an instance with another sync interval must stay out and say what to do, got:\n%s", &log)
		}
	})
}

// Servers that all restart after a rotation derive another hash seed, which moves every key.
func TestAnInstanceFollowsANewHashSeed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, keys := t.Context(), strings.Fields("a b c d e f g h")
		cfg := jatah.Config{Secret: []byte("the first secret"), Join: testnode.Addrs(3), Expect: 3, Limits: []jatah.Limit{
			{Name: "api", Rate: jatah.PerSecond(1000), Overrides: []jatah.Override{{Key: "bot", Rate: jatah.PerDay(3)}}},
			{Name: "split", Rate: jatah.PerDay(40), Mode: jatah.Split},
			{Name: "hybrid", Rate: jatah.PerDay(1000), Mode: jatah.Hybrid},
			dailyOf("daily", 40),
		}}
		c := testnode.StartCluster(t, 3, cfg)
		instance := c.Start(4, jatah.Config{Servers: testnode.Addrs(3), Secret: cfg.Secret})
		api, daily, split := limiterAt(instance, "api"), limiterAt(instance, "daily"), limiterAt(instance, "split")
		setOverride(t, instance, "api", jatah.Override{Key: "abuser", Block: true})
		wantLocalTakes(t, instance, "hybrid")
		before := testnode.Internal(instance).Engine().Ring().Seed

		c.Net.Isolate(testnode.Addr(4))
		for _, key := range keys {
			expect.Equal(t, "an unreported take", limiterAt(instance, "hybrid").Take(ctx, key, 1).Source, jatah.SourceLocal)
		}
		for i := 1; i <= 3; i++ {
			<-c.Crash(i)
		}
		time.Sleep(5 * time.Second)
		for _, key := range keys {
			expect.Equal(t, "shares in the outage", []int{drain(daily, key), drain(split, key)}, []int{10, 10})
		}

		cfg.Secret = []byte("the other secret")
		expect.Is(t, "rotation", instance.SetSecrets(cfg.Secret), nil)
		c.Net.Reconnect(testnode.Addr(4))
		c.Open(1, cfg) // the instance meets it, but it cannot form a cluster alone
		time.Sleep(4 * time.Second)
		expect.Equal(t, "admitted before there is a cluster", drain(daily, keys[0]), 0)
		testnode.WaitReady(t, c.Open(2, cfg), c.Open(3, cfg))
		time.Sleep(5 * time.Second)

		expect.Equal(t, "the seed has changed", testnode.Internal(instance).Engine().Ring().Seed != before, true)
		wantLocalTakes(t, instance, "api")
		for _, key := range keys {
			expect.Equal(t, "admitted afterwards", []int{drain(daily, key), drain(split, key)}, []int{30, 0})
			wantLeft(t, limiterAt(c.Node(1), "hybrid"), key, 999)
		}
		expect.Equal(t, "quota under an override", api.Take(ctx, "bot", 1).Remaining, 2)
		expect.Equal(t, "Take is blocked", api.Take(ctx, "abuser", 1).Blocked, true)
		all := instance.TakeAll(ctx, []jatah.Request{{Limiter: api, Key: "abuser", Cost: 1}})
		expect.Equal(t, "TakeAll is blocked", all.Decisions[0].Blocked, true)
	})
}
