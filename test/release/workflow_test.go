package release

import (
	"slices"
	"strings"
	"testing"
)

// The workflow divides the gate into jobs, so a new step must be added to one of them.
func TestTheWorkflowRunsEveryStepOfTheGate(t *testing.T) {
	inJobs := strings.Fields(find(t, ".github/workflows/ci.yml", `(?s)matrix:\s+steps:(.*?)runs-on`))
	for _, group := range []string{"gate", "gate_beside"} {
		for step := range strings.FieldsSeq(find(t, ".ci/run", `(?s)readonly `+group+`=\((.*?)\)`)) {
			if !slices.Contains(inJobs, step) {
				t.Errorf("no job of ci.yml runs the step %s", step)
			}
		}
	}
}
