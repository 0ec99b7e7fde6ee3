package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/internal/testkit/workload"
)

// The owner withholds 250 tokens of 5000/h, and in mode hybrid each other node may spend one of them. So the quota is
// exact on up to 251 nodes. The worst case is a key that has little more than those tokens left, and then reaches all
// nodes in the same instant. The larger fleet shows that this case can exceed the quota.
func TestModeHybridKeepsAnHourlyQuotaOnUpTo251Nodes(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	t.Parallel()
	const servers, quota, withheld = 3, 5000, 250
	limits := []jatah.Limit{{Name: "quota", Rate: jatah.PerHour(quota), Mode: jatah.Hybrid}}
	for _, c := range scale.NightRows(1, []struct {
		nodes                   int
		leastExcess, mostExcess float64
	}{{251, 0, 0}, {261, 1, 10}}...) {
		simulateCase(t, fmt.Sprint(c.nodes, " nodes"), func(t *testing.T) {
			request := func(at time.Duration, node int, key string, cost int64) workload.Request {
				return workload.Request{At: at, Node: node, Parts: []workload.Charge{{Limit: "quota", Key: key, Cost: cost}}}
			}
			var s workload.Script
			for round := range 20 { // each node meets each owner, and so gets an allowance
				for node := range c.nodes {
					s.WarmUp = append(s.WarmUp, request(time.Duration(round)*100*time.Millisecond, node, fmt.Sprint(round), 1))
				}
			}
			s.WarmUp = append(s.WarmUp, request(2*time.Second, 0, "customer", quota-withheld-1))
			for _, at := range []time.Duration{10 * time.Millisecond, 10 * time.Millisecond, time.Second} {
				for node := range c.nodes {
					s.Measured = append(s.Measured, request(at, node, "customer", 1))
				}
			}
			fleet := testnode.StartFleet(t, scale.FirstSeed(), servers, c.nodes-servers, limits)
			got := s.Play(t, fleet.Net, fleet.Nodes(), limits)
			local := got.Ordinary.Requests - got.Ordinary.Waited
			t.Logf("%d decisions did not wait, and the excess is %.1f tokens", local, got.OverAdmission)
			expect.InRange(t, "tokens in excess", got.OverAdmission, c.leastExcess, c.mostExcess)
			expect.InRange(t, "decisions that did not wait", local, c.nodes-1, got.Ordinary.Requests)
			expect.Has(t, "the decisions", got, expect.Values{"FalseDenials": 0, "Failed": 0})
		})
	}
}
