package hybrid_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// TestThrottlingSimulation is TestSimulation with CPU limits on some nodes or all. One more fault throttles them, and
// the other faults show that the longer waits keep the promise of latency.
func TestThrottlingSimulation(t *testing.T) {
	scale.SkipIfShort(t)
	scale.Seeds(t, scale.Quick(1, 3), func(t *testing.T, seed uint64) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			expect.Equal(t, "takes that wait longer than promised", simulate(t, seed, "CPU limits").measures.overdue, 0)
		})
	})
}

// throttling is one more fault for the seeds that have CPU limits.
const throttling = "throttling"

func (s *simulation) limitCPUs() {
	all := s.oneIn(2)
	for _, n := range s.nodes {
		if all || s.oneIn(2) {
			n.cpuPeriod = cpuPeriod
		}
	}
}

// throttleNodes stops one node that has a CPU limit, or all of them, for a part of each period. That may delay usage,
// but it is no failure: the rules hold as they do in a planned change.
func (c *client) throttleNodes() {
	nodes := slices.DeleteFunc(c.alive(), func(n *simNode) bool { return n.cpuPeriod == 0 })
	if slices.Contains(nodes, c.suspect) && c.oneIn(2) {
		nodes = []*simNode{c.suspect}
	}
	freeze := pick(c.simulation, []time.Duration{30 * ms, 50 * ms, 90 * ms})
	if len(nodes) > 1 {
		freeze = min(freeze, 50*ms)
	}
	f := c.open(throttling+" for "+freeze.String(), planned, nodes...)
	for _, n := range nodes {
		n.throttle(freeze, c.uniform(cpuPeriod))
	}
	c.sleep(sec + c.uniform(4*sec))
	for _, n := range nodes {
		n.throttle(0, 0)
	}
	c.sleep(cpuPeriod)
	c.close(f)
}

// runningNodeFor is nodeFor, but a request for a throttled node waits until that node runs.
func (c *client) runningNodeFor(k *simKey) *simNode {
	for {
		n := c.nodeFor(k)
		if n.frozenFor() == 0 {
			return n
		}
		if c.sleep(n.frozenFor()); n.ready() && c.holding == 0 {
			return n
		}
	}
}
