package clustertest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// packetsByNode returns how many packets each node has sent so far, in the order of the hosts.
func packetsByNode(c *testnode.Cluster, size int) []uint64 {
	sent := make([]uint64, size)
	for from := range size {
		for to := range size {
			sent[from] += c.Net.LinkStats(testnode.Addr(from+1), testnode.Addr(to+1)).Packets
		}
	}
	return sent
}

// This counts all packets: heartbeats, leases, Raft and gossip.
func TestAnIdleClusterIsQuiet(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const seconds = 4
		size := 9 + scale.Times(3)
		c := testnode.StartCluster(t, size, jatah.Config{Profile: "lan"})
		time.Sleep(5 * time.Second) // gossip repeats the joins for a while
		before := packetsByNode(c, size)
		time.Sleep(seconds * time.Second)
		after := packetsByNode(c, size)

		var all, leader, busiest uint64
		for i, node := range c.Nodes() {
			rate := (after[i] - before[i]) / seconds
			all += rate
			info := node.Inspect().Info()
			if info.Leader == info.Node {
				leader = rate
			} else {
				busiest = max(busiest, rate)
			}
			for _, m := range info.Members {
				if m.Unresponsive || !m.Leased {
					t.Errorf("%s takes an idle member for ill: %+v", info.Node, m)
				}
			}
		}
		mean := all / uint64(size)
		t.Logf("%d nodes, packets a second: mean %d, leader %d, busiest other %d", size, mean, leader, busiest)
		if mean > 100 || busiest > 100 {
			t.Error("want at most 100 for the mean, and for each node but the leader")
		}
	})
}
