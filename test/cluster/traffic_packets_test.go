package cluster_test

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// A packetRow bounds the packets a second of a fleet, which consists of peers if it has no servers.
type packetRow struct {
	servers, instances int
	mode               jatah.Mode
	rate               int     // requests a second at each instance
	perInstance        float64 // in both directions; a Redis client needs two for each request
	amongServers       float64
}

// At low rates, most CPU time goes to waking threads for packets. Unlike that time, their number is the same on
// every machine.
func TestPacketsByRequestRate(t *testing.T) {
	testnode.NeedUDP(t, "it takes all streams for those of instances")
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	t.Parallel()
	for _, row := range scale.NightRows(3, []packetRow{
		{3, 10, jatah.Hybrid, 10, 28.5, 271},
		{3, 10, jatah.Strict, 10, 67, 269},
		{0, 3, jatah.Auto, 0, 74.5, 0},
		{3, 10, jatah.Hybrid, 0, 13.6, 224},
		{3, 10, jatah.Hybrid, 100, 66.5, 342},
		{3, 10, jatah.Strict, 100, 283, 309},
		{3, 3, jatah.Hybrid, 6667, 140, 2160},
		{0, 3, jatah.Auto, 10, 87, 0},
		{0, 3, jatah.Auto, 100, 96, 0},
		{0, 3, jatah.Auto, 1000, 192, 0},
	}...) {
		simulateCase(t, fmt.Sprintf("%d+%d,%v,rate=%d", row.servers, row.instances, row.mode, row.rate), row.check)
	}
}

func (row packetRow) check(t *testing.T) {
	const warmUp, span = 8 * time.Second, 10 * time.Second
	limit := jatah.Limit{Name: "api", Rate: jatah.PerMinute(100), Mode: row.mode}
	c := testnode.StartFleet(t, scale.FirstSeed(), row.servers, row.instances, []jatah.Limit{limit})
	end := time.Now().Add(warmUp + span)
	users := max(50_000, 30*row.rate) // so that each stays far below the limit
	var senders sync.WaitGroup
	var load testnode.Load
	for i, api := range c.Route("api").Limiters {
		rng := rand.New(rand.NewPCG(1, uint64(i))) // fixed, because the bounds depend on the number of requests
		senders.Go(func() {
			for row.rate > 0 && time.Now().Before(end) {
				time.Sleep(testnode.Poisson(rng, float64(row.rate)))
				key := fmt.Sprint("user-", rng.IntN(users))
				load.Go(func() jatah.Decision { return api.Take(t.Context(), key, 1) })
			}
		})
	}
	time.Sleep(warmUp)
	early, before := load.Flush(), c.Net.Stats()
	time.Sleep(span)
	after := c.Net.Stats()
	senders.Wait()
	calls := load.Wait()

	all := float64(after.Packets-before.Packets) / span.Seconds()
	ofInstances := all
	if row.servers > 0 { // instances use streams, and servers send each other datagrams
		ofInstances = float64(after.StreamWrites-before.StreamWrites) / span.Seconds()
	}
	perInstance, amongServers := ofInstances/float64(row.instances), all-ofInstances
	t.Logf("packets a second: %.1f per instance, %.1f among the servers", perInstance, amongServers)
	expect.InRange(t, "packets a second per instance", perInstance, 0, row.perInstance)
	expect.InRange(t, "packets a second among the servers", amongServers, 0, row.amongServers)
	expect.Equal(t, "denials", early.Denied()+calls.Denied(), 0)
	if row.mode != jatah.Strict {
		requests := float64(row.rate*row.instances) * span.Seconds()
		expect.InRange(t, "requests that waited", float64(calls.Waited()), 0, requests/100)
	}
}

// Timers cannot be observed from outside, but their packets can: heartbeats, lease renewals and pulls.
func TestAnIdleInstanceSendsOnlyWithItsTick(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := testnode.StartFleet(t, scale.FirstSeed(), 1, 1, nil)
		c.SetConditions(simnet.Conditions{}) // so that responses come in the same moment
		time.Sleep(5 * time.Second)
		writes := map[int]uint64{} // by the millisecond of the tick
		for ms := range 5000 {
			before := c.Net.Stats().StreamWrites
			time.Sleep(time.Millisecond)
			synctest.Wait()
			if n := c.Net.Stats().StreamWrites - before; n > 0 {
				writes[ms%100] += n
			}
		}
		if len(writes) == 0 || len(writes) > 2 {
			t.Errorf("want all writes at the tick of the instance or that of the server, got %v", writes)
		}
	})
}

// An instance skips ticks only while it has no tokens to spend. Each pause ends at another point of its sleep, or of
// the time in which its sessions expire.
func TestAnIdleInstanceSleepsButDelaysNoDelta(t *testing.T) {
	scale.SkipIfSmall(t)
	simulate(t, func(t *testing.T) {
		c := testnode.StartFleet(t, scale.FirstSeed(), 1, 1, []jatah.Limit{{Name: "api", Rate: jatah.PerDay(10_000)}})
		atServer, _ := c.Nodes()[0].Lookup("api")
		api, _ := c.Nodes()[1].Lookup("api")
		stats := testnode.Internal(c.Nodes()[1]).Inspect().FullStats
		time.Sleep(5 * time.Second)
		before := stats().Ticks.Count
		time.Sleep(4 * time.Second)
		expect.InRange(t, "ticks in 4 s", stats().Ticks.Count-before, 10, 13)

		for pause := 5 * time.Second; pause < 10*time.Second; pause += 330 * time.Millisecond {
			time.Sleep(pause)
			key := pause.String()
			api.Take(t.Context(), key, 1)
			time.Sleep(20 * time.Millisecond)
			expect.Equal(t, key+": source of the second take", api.Take(t.Context(), key, 1).Source, jatah.SourceLocal)
			time.Sleep(110 * time.Millisecond)
			limittest.WantLeft(t, atServer, key, 9998)
		}
		expect.Equal(t, "pauses", stats().Pauses, 0)
	})
}
