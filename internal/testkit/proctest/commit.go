package proctest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// BuildCommit builds programs of an earlier commit of the repository at root, and returns the directory that has them.
func BuildCommit(t *testing.T, root, commit string, programs ...string) (dir string) {
	// A shallow clone or a copy of the source lacks the commit. The workflow on GitHub must not go without it.
	const anyOwner = "safe.directory=*" // a checkout that belongs to another user is read all the same
	hasCommit := exec.CommandContext(t.Context(), "git", "-c", anyOwner, "cat-file", "-e", commit).Run() == nil
	if !hasCommit && os.Getenv("GITHUB_ACTIONS") == "" {
		t.Skipf("needs git, and a clone whose history has the commit %s", commit)
	}
	source, dir := t.TempDir(), t.TempDir()
	run := func(in, name string, args ...string) {
		cmd := exec.CommandContext(t.Context(), name, args...)
		cmd.Dir = in
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("building the commit %s: %v: %v\n%s", commit, cmd, err, out)
		}
	}
	run(root, "git", "-c", anyOwner, "archive", "-o", filepath.Join(source, "source.tar"), commit)
	run(source, "tar", "-xf", "source.tar")
	run(source, "go", append([]string{"build", "-buildvcs=false", "-o", dir}, programs...)...)
	return dir
}

// BuildLastRelease builds jatah from the last commit of .ci/releases, and returns the program.
func BuildLastRelease(t *testing.T, root string) string {
	list, err := os.ReadFile(filepath.Join(root, ".ci", "releases"))
	if err != nil {
		t.Fatal(err)
	}
	releases := strings.Fields(string(list))
	return filepath.Join(BuildCommit(t, root, releases[len(releases)-1], "./cmd/jatah"), "jatah")
}
