package traffic

import (
	"strconv"
	"sync"
	"sync/atomic"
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

// Every answer of a server comes after its timeout, while one key floods all instances.
func TestSlowServersCostOneShareForEachInstance(t *testing.T) {
	scale.SkipIfShort(t)
	const servers, instances, quota = 3, 7, 1000
	synctest.Test(t, func(t *testing.T) {
		limits := []jatah.Limit{{Name: "api", Rate: jatah.PerDay(quota)}}
		c := testnode.StartFleet(t, scale.FirstSeed(), servers, instances, limits)
		slow := simnet.Conditions{DelayMin: 300 * time.Millisecond, DelayMax: 300 * time.Millisecond}
		addrs := testnode.Addrs(servers + instances)
		for _, instance := range addrs[servers:] {
			for _, server := range addrs[:servers] {
				expect.Equal(t, "error", c.Net.SetLink(instance, server, slow), nil)
				expect.Equal(t, "error", c.Net.SetLink(server, instance, slow), nil)
			}
		}
		var admitted atomic.Int64
		var calls sync.WaitGroup
		for i := range 5 * quota {
			api := limittest.Resolve(c.Node(servers+1+i%instances), "api")
			calls.Go(func() {
				if api.Take(t.Context(), "ada", 1).OK {
					admitted.Add(1)
				}
			})
			time.Sleep(3 * time.Millisecond)
		}
		calls.Wait()
		const shares = instances * quota / (servers + instances)
		expect.InRange(t, "admitted", admitted.Load(), shares, quota+shares)
	})
}

// Each visitor makes one request, which refills in 0.6 s. There are ten times as many as the instance can store.
func TestAnInstanceWithoutServersKeepsAdmittingNewVisitors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := testnode.NewCluster(t, scale.FirstSeed()).Start(2, jatah.Config{Servers: testnode.Addrs(1), MaxKeys: 100,
			Limits: []jatah.Limit{{Name: "api", Rate: jatah.PerMinute(100)}}})
		api := limittest.Resolve(n, "api")
		for i := range 1000 {
			if d := api.Take(t.Context(), strconv.Itoa(i), 1); !d.OK || d.Source != jatah.SourceShare {
				t.Fatalf("visitor %d: got %v, want it allowed by the share", i, d)
			}
			time.Sleep(10 * time.Millisecond)
		}
	})
}
