package release

import (
	"slices"
	"strings"
	"testing"
)

func TestTheWorkflowRunsEveryStep(t *testing.T) {
	inJobs := strings.Fields(find(t, ".github/workflows/ci.yml", `(?s)matrix:\s+steps:(.*?)runs-on`))
	nightly := read(t, root+"/.github/workflows/nightly.yml")
	for _, group := range []string{"first", "waiting", "computing", "last", "on_request"} {
		for step := range strings.FieldsSeq(find(t, ".ci/run", `readonly `+group+`=\((.*?)\)`)) {
			runsNightly := group == "on_request" && strings.Contains(nightly, ".ci/run "+step+"\n")
			if !slices.Contains(inJobs, step) && !runsNightly {
				t.Errorf("no job of ci.yml or nightly.yml runs the step %s", step)
			}
		}
	}
}
