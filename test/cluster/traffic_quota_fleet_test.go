package cluster_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

const quotaServers = 3

// quotaFleet is three servers, and instances that serve the customers of hourly and daily quotas.
type quotaFleet struct {
	limits                       []jatah.Limit
	instances                    int
	serverMemory, instanceMemory int64
	startsAt                     time.Duration // after midnight

	*testnode.Cluster // set by run
}

// run starts the fleet in a bubble, and plays a story on it.
func (f quotaFleet) run(t *testing.T, story func(*testing.T, quotaFleet)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(f.startsAt)
		f.Cluster = testnode.NewCluster(t, scale.FirstSeed())
		f.SetDelay(300*time.Microsecond, 700*time.Microsecond)
		servers := testnode.Addrs(quotaServers)
		f.Add(quotaServers, testnode.Config{Join: servers, Expect: quotaServers, Limits: f.limits, MaxMemory: f.serverMemory})
		f.Serve(f.Add(f.instances, testnode.Config{Servers: servers, Limits: f.limits, MaxMemory: f.instanceMemory})...)
		time.Sleep(8 * time.Second)
		story(t, f)
	})
}

func customerKey(i int) string { return fmt.Sprintf("customer-%011d", i) }

// fleetLimit is one limit at each instance.
type fleetLimit struct{ testnode.Route }

func (f quotaFleet) replicas(limit string) fleetLimit { return fleetLimit{f.Route(limit)} }

// withDaily returns the limit under a quota that comes with each request.
func (r fleetLimit) withDaily(tokens int64) fleetLimit {
	return fleetLimit{r.With(jatah.Quota{Rate: jatah.PerDay(tokens)})}
}

// serve takes once for each of so many customers, 20,000 times a second. Customer i has the turn i+shift.
func (r fleetLimit) serve(customers int, cost int64, shift int) {
	const callers, period = 100, 5 * time.Millisecond
	testnode.Concurrently(callers, func(first int) {
		for i := first; i < customers; i += callers {
			due := time.After(period)
			r.Take(i+shift, customerKey(i), cost)
			<-due
		}
	})
}

// serveVisitors sends requests of new keys for some seconds. The replicas then have allowances, and the owners' posts.
func (r fleetLimit) serveVisitors(seconds int) {
	for range 4 * seconds {
		for i := range 12 * len(r.Limiters) {
			r.Take(i, fmt.Sprint("visitor-", time.Now().UnixMilli(), "-", i), 1)
		}
		time.Sleep(time.Second / 4)
	}
}

// balances counts the decisions that have waited for the owner, that lack the balance, and that show a wrong one.
type balances struct{ Waited, Guessed, Wrong int }

// add counts a decision under a quota. It may overstate the tokens that are left by 1% of the quota.
func (b *balances) add(d jatah.Decision, left, quota int64) {
	if d.Source != jatah.SourceLocal {
		b.Waited++
	}
	switch {
	case d.Guessed:
		b.Guessed++
	case d.Remaining < left || d.Remaining > left+quota/100:
		b.Wrong++
	}
}
