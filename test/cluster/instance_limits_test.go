package clustertest

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// setAtServers gives the hosts 1 to 3 new limits, and waits for as long as an instance may take to follow.
func setAtServers(t *testing.T, c *testnode.Cluster, limits ...jatah.Limit) {
	t.Helper()
	for i := 1; i <= 3; i++ {
		setLimits(t, c.Node(i), limits...)
	}
	time.Sleep(2 * time.Second)
}

// wantCapacities checks which limits a node has, and tells their definitions apart by the capacity.
func wantCapacities(t *testing.T, what string, n *jatah.Node, want map[string]int64) {
	t.Helper()
	got := map[string]int64{}
	for _, l := range n.Limits() {
		got[l.Name] = l.Capacity()
	}
	expect.Equal(t, what, got, want)
}

func dailyOf(name string, tokens int64) jatah.Limit {
	return jatah.Limit{Name: name, Rate: jatah.PerDay(tokens)}
}

func TestLimitsFollowTheServers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		api := jatah.Limit{Name: "api", Rate: jatah.PerMinute(1000)}
		user := jatah.Limit{Name: "user", Rate: jatah.PerDay(5), Parent: "api", Costs: map[string]int64{"/export": 3},
			Plans:     map[string]jatah.Plan{"pro": {Rate: jatah.PerDay(50)}},
			Overrides: []jatah.Override{{Key: "vip", Plan: "pro"}, {Prefix: "bot", Rate: jatah.PerDay(1)}}}
		c := testnode.StartFleet(t, 1, 3, 0, []jatah.Limit{user, api})
		instance := c.Open(4, jatah.Config{Servers: testnode.Addrs(3)})
		expect.Equal(t, "limits at the start", instance.Limits(), c.Node(1).Limits())

		api.Rate = jatah.PerMinute(500)
		setAtServers(t, c, api)
		wantCapacities(t, "after a change", instance, map[string]int64{"api": 500})
		var last jatah.Decision
		for range 10 {
			last = limiterAt(instance, "api").Take(t.Context(), "k", 1)
			time.Sleep(100 * time.Millisecond)
		}
		expect.Equal(t, "source under the new rate", last.Source, jatah.SourceLocal)

		for i := 1; i <= 3; i++ {
			setLimits(t, c.Node(i), dailyOf(c.Node(i).Name(), 7))
		}
		time.Sleep(2 * time.Second)
		ofLeader := map[string]int64{instance.Inspect().Info().Leader: 7}
		wantCapacities(t, "while the servers differ", instance, ofLeader)

		c.Net.Isolate(testnode.Addr(4))
		time.Sleep(10 * time.Second)
		wantCapacities(t, "in an outage", instance, ofLeader)
	})
}

func TestRemovingADefinitionUncoversTheNext(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log testlog.Log
		c := testnode.StartCluster(t, 3, jatah.Config{})
		_, err := c.Node(1).Publish(t.Context(), dailyOf("api", 30))
		expect.Is(t, "publishing", err, nil)
		setAtServers(t, c, dailyOf("api", 10))
		instance := c.Start(4, jatah.Config{Servers: testnode.Addrs(3), Logger: log.Logger(),
			Limits: []jatah.Limit{dailyOf("api", 15)}})
		setLimits(t, instance, dailyOf("api", 20), dailyOf("other", 1))
		wantCapacities(t, "with all layers", instance, map[string]int64{"api": 10, "other": 1})
		api := limiterAt(instance, "api")
		wantOK(t, "a take", api.Take(t.Context(), "k", 4))

		setAtServers(t, c)
		wantCapacities(t, "without the servers' limit", instance, map[string]int64{"api": 20, "other": 1})
		setLimits(t, instance)
		wantCapacities(t, "without its own", instance, map[string]int64{"api": 30})
		wantLeft(t, api, "k", 26)
		for _, uses := range []string{"uses=servers", "uses=own"} {
			expect.Equal(t, "log lines with "+uses, log.Count(slog.LevelInfo, "limit=api", uses), 1)
		}
	})
}

func TestAnUnusableLimitDoesNotBlockTheOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := testnode.StartCluster(t, 3, jatah.Config{})
		_, err := c.Node(1).Publish(t.Context(), dailyOf("org", 9))
		expect.Is(t, "publishing", err, nil)
		setAtServers(t, c, jatah.Limit{Name: "jobs", Algorithm: jatah.Concurrency, Max: 2},
			jatah.Limit{Name: "team", Rate: jatah.PerDay(3), Parent: "org"})
		own := []jatah.Limit{dailyOf("jobs", 5), {Name: "step", Rate: jatah.PerDay(4), Parent: "jobs"}}
		instance := c.Start(4, jatah.Config{Servers: testnode.Addrs(3), Limits: own})
		wantCapacities(t, "under a parent of permits", instance, map[string]int64{"org": 9, "team": 3, "jobs": 2})

		orphan := jatah.Limit{Name: "orphan", Rate: jatah.PerDay(1), Parent: "team"}
		expect.Is(t, "a parent that only the servers have", instance.SetLimits(orphan), jatah.ErrInvalidLimit)
		setAtServers(t, c)
		wantCapacities(t, "afterwards", instance, map[string]int64{"org": 9, "jobs": 5, "step": 4})
	})
}

func TestAnInstanceLearnsItsLimitsFromLateServers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := testnode.NewCluster(t, 1)
		began := time.Now()
		instance := c.Start(2, jatah.Config{Servers: testnode.Addrs(1), Limits: []jatah.Limit{dailyOf("api", 10)}})
		expect.InRange(t, "time to start", time.Since(began), 0, 6*time.Second)
		api := limiterAt(instance, "api")
		late, _ := instance.Lookup("late")
		expect.Equal(t, "admitted alone", drain(api, "k"), 10)
		expect.Is(t, "a limit of the servers", late.Take(t.Context(), "k", 1).Err, jatah.ErrUnknownLimit)

		c.Start(1, jatah.Config{Limits: []jatah.Limit{dailyOf("api", 25), dailyOf("late", 3)}})
		time.Sleep(4 * time.Second)
		expect.Equal(t, "admitted of the rest", drain(api, "k"), 15)
		expect.Equal(t, "admitted by the early Limiter", drain(late, "k"), 3)
	})
}
