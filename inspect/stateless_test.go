package inspect_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// startFleet starts the stateful nodes n1 to n3, and the stateless nodes n4 to n6.
func startFleet(t *testing.T, limits ...jatah.Limit) *testnode.Cluster {
	c := testnode.StartCluster(t, 3, jatah.Config{Limits: limits})
	for i := 4; i <= 6; i++ {
		c.Start(i, jatah.Config{Stateless: true, Join: []string{testnode.Addr(1)}, Limits: limits})
	}
	time.Sleep(5 * time.Second)
	return c
}

func TestKilledStatelessNodesRaiseNoAlarm(t *testing.T) {
	for _, host := range []int{1, 4} {
		synctest.Test(t, func(t *testing.T) {
			c := startFleet(t, slowLimit)
			n := c.Node(host).Inspect()
			seen := uint64(len(n.Events(0)))
			spend(t, c.Node(5), "k", 7)
			c.Crash(5)
			c.Crash(6)
			began := time.Now()
			keys := listKeys(t, c.Node(host), inspect.KeysQuery{Limit: "api"})
			if took := time.Since(began); len(keys) != 1 || took > time.Second {
				t.Errorf("n%d: got the keys %v after %v, want one at once", host, keys, took)
			}
			for ; time.Since(began) < 30*time.Second; time.Sleep(time.Second) {
				e, errExplain := n.Explain(t.Context(), inspect.ExplainQuery{Key: "k"})
				d, errDoctor := n.Doctor(t.Context())
				missing, err := slices.Concat(e.Missing, d.Missing), errors.Join(errExplain, errDoctor)
				if err != nil || len(missing)+len(d.Findings) > 0 {
					t.Fatalf("n%d: got error %v, missing %v, findings %+v, want none", host, err, missing, d.Findings)
				}
			}
			if events := n.Events(seen); len(events) > 0 {
				t.Errorf("n%d: got the events %+v, want none", host, events)
			}
			if info := n.Info(); len(info.Members) != 4 || info.Stateless != 1 {
				t.Errorf("n%d: got %+v, want four members, one of them stateless", host, info)
			}
		})
	}
}

func TestKeysIncludeTheSharesOfStatelessNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startFleet(t, jatah.Limit{Name: "api", Rate: jatah.PerDay(60), Mode: jatah.Split})
		spend(t, c.Node(4), "k", 2)
		if got := listKeys(t, c.Node(1), inspect.KeysQuery{Limit: "api"}); len(got) != 1 || got[0].Used != 2 {
			t.Errorf("got %+v, want one key that has used 2", got)
		}
	})
}
