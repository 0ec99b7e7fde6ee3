package release

import (
	"slices"
	"strings"
	"testing"
)

func TestTheWorkflowRunsEveryStep(t *testing.T) {
	inJobs := strings.Fields(find(t, ".github/workflows/ci.yml", `(?s)matrix:\s+steps:(.*?)runs-on`))
	for _, group := range []string{"first", "waiting", "computing", "last", "on_request"} {
		for step := range strings.FieldsSeq(find(t, ".ci/run", `readonly `+group+`=\((.*?)\)`)) {
			if !slices.Contains(inJobs, step) {
				t.Errorf("no job of ci.yml runs the step %s", step)
			}
		}
	}
}
