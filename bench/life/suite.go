package life

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/jatah-io/jatah/bench/report"
)

const doc = `Embedded nodes with default settings run in virtual time. A packet takes 0.5 ms.
Each class brings each node about 300 requests a second, for 8 s. A request goes to any node.

- browsers have 100/min. They load a page of 1 to 10 requests about every 15 s.
- api-keys have 10/s with a burst of 50, and use 2/s. tenants have 1000/s, and use 100/s.
- quota is 5000 a day. abusers have 100/min, and send 100 requests a second.
- sparse has 100/min, but brings each node only 5 requests a second. It is measured after 24 s of such traffic.
- fair-shares has a total of 100/s for each node. Each tenant is guaranteed 30/s. Two of three send 17/s, and the third
  250/s. A denial within the guarantee is false, and the total may be exceeded by the bursts of the guarantees.
- rate-and-quota is api-keys with 5000 a day as a second rate, in mode hybrid.

The other classes are browsers too. For each node they have one more user, who sends 33 requests a second.

- sticky users always use the same node. With mixed-costs, a request costs 1 to 5 tokens.
- fixed-window and sliding-window cross the edge of a window after 4 s.
- two-limits also takes from a group of users with 1000/s, in one TakeAll.

A decision waits if virtual time passes during the call. The packets of an idle cluster are subtracted.
The over-admission is the deepest debt of one exact bucket that is charged with what the cluster admitted.
A user is within the limit while that bucket had enough tokens for each request.`

// The units of the figures. Each class is a peer, and each size of the cluster is a case.
const (
	waitUnit          = "% that wait"
	packetUnit        = "packets/request"
	overAdmissionUnit = "tokens of over-admission"
	falseDenialsUnit  = "false denials"
)

func caseOf(nodes int) string { return fmt.Sprintf("%d nodes", nodes) }

// sizes are the numbers of nodes.
func sizes(short bool) []int {
	if short {
		return []int{3, 10}
	}
	return []int{3, 10, 30}
}

// Suite is the suite life. It needs the go command, and must run inside the module bench.
func Suite() report.Suite {
	summary := report.Summary{
		Title: "Embedded nodes: who waits for the network",
		Conditions: "Default settings and 300 requests a second for each node, in virtual time. " +
			"With Redis, each request waits and costs 2 packets.\n" +
			"Browsers have 100/min, API keys 10/s with a burst of 50, and tenants 1000/s.\n" +
			"Sparse traffic has 100/min and only 5 requests a second for each node.",
	}
	for _, c := range classes() {
		if c.local {
			summary.Ours = append(summary.Ours, c.name)
		}
	}
	for _, unit := range []string{waitUnit, packetUnit} {
		for _, nodes := range sizes(false) {
			column := report.Column{Label: unit + ", " + caseOf(nodes), Case: caseOf(nodes), Unit: unit}
			summary.Columns = append(summary.Columns, column)
		}
	}
	return report.Suite{Name: "life", Doc: doc, Summary: summary, Run: run, Check: check}
}

// run has one round, because the machine does not change the figures.
func run(ctx context.Context, o report.Options, emit func(report.Sample)) error {
	file := filepath.Join(o.Dir, "life.json")
	test := exec.CommandContext(ctx, "go", "test", "github.com/jatah-io/jatah/bench/life", "-count=1", "-timeout=1h",
		"-run=^TestLife$", fmt.Sprint("-short=", o.Short), "-samples="+file)
	out, err := test.CombinedOutput()
	if err != nil {
		return fmt.Errorf("life: go test: %w\n%s", err, out)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return fmt.Errorf("life: %w", err)
	}
	var samples []report.Sample
	if err := json.Unmarshal(text, &samples); err != nil {
		return fmt.Errorf("life: %s: %w", file, err)
	}
	for _, one := range samples {
		emit(one)
	}
	return nil
}

// bound is the most that a figure may be.
type bound struct {
	unit string
	most float64
}

// boundsOf returns what a class must keep in a cluster of so many nodes.
func boundsOf(c class, nodes int) []bound {
	promises := []bound{{overAdmissionUnit, 0}, {falseDenialsUnit, 0}}
	switch {
	case !c.local:
		return promises
	case c.sparse:
		return append(promises, bound{waitUnit, 5})
	case nodes == 3:
		return append(promises, bound{waitUnit, 1}, bound{packetUnit, 0.5})
	case nodes == 10:
		return append(promises, bound{waitUnit, 1}, bound{packetUnit, 1.5})
	case c.limit.Burst >= 100:
		return append(promises, bound{waitUnit, 5}, bound{packetUnit, 2}) // Redis needs 2
	}
	return promises // the burst is too small for so many nodes
}

// check reports each figure that is beyond its bound, or missing.
func check(set report.Set) (bad []error) {
	_, long := set.Median("life", caseOf(30), waitUnit, "browsers")
	for _, nodes := range sizes(!long) {
		for _, c := range classes() {
			for _, b := range boundsOf(c, nodes) {
				got, ok := set.Median("life", caseOf(nodes), b.unit, c.name)
				if !ok || got > b.most {
					bad = append(bad, fmt.Errorf("life: %s, %s: %.4g %s, want at most %v",
						caseOf(nodes), c.name, got, b.unit, b.most))
				}
			}
		}
	}
	return bad
}
