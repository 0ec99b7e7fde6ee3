package life

import (
	"context"
	"fmt"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bench/compare/report"
)

const fleetDoc = `Three servers and their instances run in virtual time, and a packet takes 0.5 ms. So the figures show
what the protocol costs, but not whether three servers have enough CPU for it. A decision waits if time passes during
the call. Every datagram and every write to a stream counts as a packet, including those for leases and heartbeats.

Each kind of traffic is measured for 2 s, after 1 s in which every instance meets every server. A request goes to any
instance, and all keys stay within their limits.

- Browsers load a page of 1 to 10 requests about every 15 s.
- Each API key sends 2 requests a second.

Then one more instance joins, while the others still hold their allowances. Its cost is what all nodes send in the next
2 s, less what they sent in the 2 s before. That includes the handshakes and the upkeep of the newcomer, but no TCP or
IP headers. The join is repeated with a limit of 10,000,000/s in use. Its allowances are so large that any join shrinks
them, so each server must recall them from each instance.`

const (
	joinUnit        = "bytes"
	joinPerPeerUnit = "bytes/other instance"
	joinPeer        = "a join"
	shrinkingPeer   = "a join that shrinks allowances"
	idlePeer        = "a second without requests"
)

var fleetSizes = []int{100, 300, 1000}

func caseOfInstances(n int) string { return fmt.Sprint(n, " instances") }

// fleetClasses bring each instance about 20 requests a second.
func fleetClasses() []class {
	browsers := []crowd{{users: 58, gap: 15 * time.Second, requests: 10}}
	keys := []crowd{{users: 10, gap: 500 * time.Millisecond, requests: 1}}
	return []class{
		{name: "browsers-default", limit: jatah.Limit{Rate: jatah.PerMinute(100)}, crowds: browsers},
		{name: "browsers-hybrid", limit: jatah.Limit{Rate: jatah.PerMinute(100), Mode: jatah.Hybrid}, crowds: browsers},
		{name: "api-keys-default", limit: jatah.Limit{Rate: jatah.PerMinute(3000)}, crowds: keys},
	}
}

// Fleet is the suite fleet. Like [Suite], it needs the go command, and must run inside the module bench/compare.
func Fleet() report.Suite {
	summary := report.Summary{
		Conditions: "Three servers, and instances that each get 20 requests per second, in virtual time. " +
			"Browsers have 100/min, in the default mode or in `hybrid`. API keys have 3000/min.",
		Conclusion: describeJoins,
	}
	for _, c := range fleetClasses() {
		summary.Peers = append(summary.Peers, c.name)
	}
	for _, unit := range []string{waitUnit, packetUnit} {
		for _, n := range fleetSizes {
			name := caseOfInstances(n)
			summary.Columns = append(summary.Columns, report.Column{Label: unit + ", " + name, Case: name, Unit: unit})
		}
	}
	run := func(ctx context.Context, o report.Options, emit func(report.Sample)) error {
		_, err := runTest(ctx, o, emit, "-run=^TestFleet$", "-cpu=1")
		return err
	}
	return report.Suite{Name: "fleet", Doc: fleetDoc, Summary: summary, VirtualTime: true, Run: run}
}

func describeJoins(set report.Set) string {
	text := "The cost of one more instance, for all nodes together:\n"
	for _, n := range fleetSizes {
		plain, ok := set.Median(caseOfInstances(n), joinUnit, joinPeer)
		shrinking, _ := set.Median(caseOfInstances(n), joinUnit, shrinkingPeer)
		if ok {
			text += fmt.Sprintf("\n- %.0f kB at %d instances, or %.0f kB if the join shrinks allowances.",
				plain/1000, n, shrinking/1000)
		}
	}
	return text
}
