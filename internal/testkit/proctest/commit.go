package proctest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

var building sync.Mutex

// BuildCommit builds programs of an earlier commit of the repository at root, and returns the directory that has them.
func BuildCommit(t *testing.T, root, commit string, programs ...string) (dir string) {
	// A shallow clone or a copy of the source lacks the commit. The workflow on GitHub must not go without it.
	const anyOwner = "safe.directory=*" // a checkout that belongs to another user is read all the same
	hasCommit := exec.CommandContext(t.Context(), "git", "-c", anyOwner, "cat-file", "-e", commit).Run() == nil
	if !hasCommit && os.Getenv("GITHUB_ACTIONS") == "" {
		t.Skipf("needs git, and a clone whose history has the commit %s", commit)
	}
	// Go reuses a compiled package only for the same path, so all builds of a commit in this process take turns at one.
	building.Lock()
	defer building.Unlock()
	source, dir := filepath.Join(os.TempDir(), fmt.Sprintf("jatah-%d-%s", os.Getpid(), commit)), t.TempDir()
	if err := os.Mkdir(source, 0o700); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = os.RemoveAll(source) }()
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

// LastRelease returns the last commit of .ci/releases.
func LastRelease(t *testing.T, root string) string {
	list, err := os.ReadFile(filepath.Join(root, ".ci", "releases"))
	if err != nil {
		t.Fatal(err)
	}
	releases := strings.Fields(string(list))
	return releases[len(releases)-1]
}

// BuildLastRelease builds jatah from the [LastRelease], and returns the program.
func BuildLastRelease(t *testing.T, root string) string {
	return filepath.Join(BuildCommit(t, root, LastRelease(t, root), "./cmd/jatah"), "jatah")
}
