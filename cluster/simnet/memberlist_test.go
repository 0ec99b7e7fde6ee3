package simnet_test

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/jatah-io/jatah/cluster/simnet"
)

// TestClusterSurvivesAPartition is the example of the package comment. The tests of package cluster run memberlist
// through all other faults.
func TestClusterSurvivesAPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer time.Sleep(time.Minute) // last of all: memberlist's probes outlast Shutdown
		n := simnet.New(1)            // inside the bubble
		var nodes []*memberlist.Memberlist
		for _, addr := range []string{"10.0.0.1:7946", "10.0.0.2:7946", "10.0.0.3:7946"} {
			tr, err := n.Transport(addr)
			if err != nil {
				t.Fatal(err)
			}
			cfg := memberlist.DefaultLANConfig()
			cfg.Name, cfg.Transport = addr, tr
			cfg.LogOutput = io.Discard
			m, err := memberlist.Create(cfg)
			if err != nil {
				t.Fatal(err)
			}
			defer m.Shutdown()
			if _, err := m.Join([]string{"10.0.0.1:7946"}); err != nil {
				t.Fatal(err)
			}
			nodes = append(nodes, m)
		}
		n.Set(simnet.Conditions{Loss: 0.01, DelayMin: time.Millisecond, DelayMax: 5 * time.Millisecond})
		n.Partition([]string{"10.0.0.1:7946", "10.0.0.2:7946"}, []string{"10.0.0.3:7946"})
		time.Sleep(time.Minute) // virtual: takes some milliseconds
		if got := nodes[0].NumMembers(); got != 2 {
			t.Errorf("the majority sees %d members, want 2", got)
		}
		n.Heal()
	})
}
