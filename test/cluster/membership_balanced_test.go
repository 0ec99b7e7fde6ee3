package cluster_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/checked"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func startBehind(c *testnode.Cluster, b *testnode.Balancer, host int) {
	c.Start(host, testnode.Config{Join: []string{testnode.BalancerAddr}, Transport: b.PeerTransport(host),
		Limits: tenADay})
}

// Without a readiness check, a new peer is behind the address that it joins, and may reach itself first.
func TestADeploymentBehindOneAddressKeepsUsage(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	for i := range uint64(12) {
		seed := scale.FirstSeed() + i
		synctest.Test(t, func(t *testing.T) {
			c := testnode.NewCluster(t, seed)
			c.SetConditions(checked.LAN)
			b := c.NewBalancer(seed, false)
			for host := 1; host <= 3; host++ {
				startBehind(c, b, host)
				b.Add(host) // only now, so that the first peers are one cluster
			}
			expect.Equal(t, "new users that pass", passingUsers(c, 10), releaseUsers)
			for old := 1; old <= 3; old++ {
				b.Add(old + 3)
				startBehind(c, b, old+3)
				time.Sleep(5 * time.Second)
				c.Stop(old)
				b.Remove(old)
			}
			expect.Equal(t, fmt.Sprint("spent users that pass with seed ", seed), passingUsers(c, 1), 0)
		})
	}
}

// Each host has its own rules for a Kubernetes Service, which may list only the local pod for some seconds.
func TestPeersMeetIfTheirBalancersLearnOfEachOtherLate(t *testing.T) {
	scale.SkipIfQuick(t)
	withNetwork(t, func(t *testing.T, c *testnode.Cluster) {
		c.SetConditions(checked.LAN)
		for host := 1; host <= 2; host++ {
			b := c.NewBalancer(uint64(host), false)
			b.Add(host)
			startBehind(c, b, host)
			time.AfterFunc(5*time.Second, func() { b.Add(1, 2) })
		}
		time.Sleep(20 * time.Second)
		expect.Equal(t, "new users that pass at n1", passingUsers(c, 10, 1), releaseUsers)
		expect.Equal(t, "spent users that pass at n2", passingUsers(c, 1, 2), 0)
	})
}
