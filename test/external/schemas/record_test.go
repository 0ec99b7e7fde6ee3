package schemas

import (
	"os"
	"os/exec"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/recording"
)

const repository = "../../../"

// record runs the tests of a package of the main module, unless the caller has supplied recordings.
func record(t *testing.T, pkg string) {
	t.Helper()
	if os.Getenv(recording.Variable) != "" {
		return
	}
	t.Setenv(recording.Variable, t.TempDir())
	out, err := exec.CommandContext(t.Context(), "go", "-C", repository, "test", "-count=1", pkg).CombinedOutput()
	if err != nil {
		t.Errorf("go test %s: %v\n%s", pkg, err, out)
	}
}
