package release

import (
	"bytes"
	"os/exec"
	"testing"
)

// Git for Windows sets core.autocrlf by default, and CRLF would break the scripts and the golden files.
func TestACheckoutOnWindowsKeepsTheLineEndings(t *testing.T) {
	git := func(args ...string) ([]byte, error) {
		return exec.CommandContext(t.Context(), "git", append([]string{"-C", root}, args...)...).CombinedOutput()
	}
	if out, err := git("ls-files", "--error-unmatch", "go.mod"); err != nil {
		t.Skipf("needs git and a clone: %v: %s", err, out)
	}
	for _, file := range []string{".ci/run", "README.md", "doc.go", "hybrid/testdata/failover.txt"} {
		out, err := git("-c", "core.autocrlf=true", "cat-file", "--filters", ":"+file) // as a checkout would write it
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		if bytes.Contains(out, []byte("\r\n")) {
			t.Errorf("%s would be checked out with CRLF: see .gitattributes", file)
		}
	}
}
