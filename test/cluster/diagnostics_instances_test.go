package cluster_test

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// startSixNodes starts the stateful nodes n1 to n3, and the instances on the hosts 4 to 6.
func startSixNodes(t *testing.T, limits ...jatah.Limit) *testnode.Cluster {
	c := threeNodes(t, limits...)
	c.Grow(3, testnode.Config{Servers: testnode.Addrs(3)})
	time.Sleep(5 * time.Second)
	return c
}

func TestKilledInstancesRaiseNoAlarm(t *testing.T) {
	scale.SkipIfSmall(t)
	simulate(t, func(t *testing.T) {
		c := startSixNodes(t, slowLimit)
		spend(t, c.Node(5), "k", 7)
		var observers sync.WaitGroup
		for _, host := range []int{1, 4} {
			node := c.Node(host)
			seen := uint64(len(node.Inspect().Events(0)))
			observers.Go(func() {
				time.Sleep(time.Nanosecond) // until after the crashes
				wantNoAlarm(t, node, seen)
			})
		}
		c.Crash(5)
		c.Crash(6)
		observers.Wait()
	})
}

// wantNoAlarm watches a node for 30 s. seen is the number of its earlier events.
func wantNoAlarm(t *testing.T, node *jatah.Node, seen uint64) {
	n, name, began := testnode.Internal(node).Inspect(), node.Name(), time.Now()
	page, err := n.Keys(t.Context(), inspect.KeysQuery{Limit: "api"})
	expect.Is(t, name+": Keys", err, nil)
	expect.Equal(t, name+": keys", len(page.Keys), 1)
	expect.InRange(t, name+": time for Keys", time.Since(began), 0, time.Second)
	for ; time.Since(began) < 30*time.Second && !t.Failed(); time.Sleep(time.Second) {
		e, errExplain := n.Explain(t.Context(), inspect.ExplainQuery{Key: "k"})
		d, errDoctor := n.Doctor(t.Context())
		expect.Is(t, name+": Explain and Doctor", errors.Join(errExplain, errDoctor), nil)
		expect.Equal(t, name+": missing nodes", slices.Concat(page.Missing, e.Missing, d.Missing), nil)
		expect.Equal(t, name+": findings", unexpected(d.Findings), nil)
	}
	expect.Equal(t, name+": events", n.Events(seen), nil)
	expect.Equal(t, name+": members", len(n.Info().Members), 4)
	expect.Equal(t, name+": instances", n.Info().Instances, 1)
}

func TestKeysIncludeTheSharesOfInstances(t *testing.T) {
	scale.SkipIfShort(t)
	simulate(t, func(t *testing.T) {
		c := startSixNodes(t, jatah.Limit{Name: "api", Rate: jatah.PerDay(60), Mode: jatah.Split})
		spend(t, c.Node(4), "k", 2)
		if got := listKeys(t, c.Node(1), inspect.KeysQuery{Limit: "api"}); len(got) != 1 || got[0].Used != 2 {
			t.Errorf("got %+v, want one key that has used 2", got)
		}
	})
}
