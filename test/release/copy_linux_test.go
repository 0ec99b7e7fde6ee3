package release

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
)

var withGoreleaser = flag.Bool("goreleaser", false, "build and release a copy, as the step release of .ci/run does")

// A shell runs commands in one folder, with variables of its own.
type shell struct {
	dir string
	env []string
}

func (s shell) try(t *testing.T, script string) (string, error) {
	cmd := exec.CommandContext(t.Context(), "bash", "-e", "-o", "pipefail", "-c", script)
	cmd.Dir = s.dir
	cmd.Env = append(os.Environ(), s.env...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// run returns the output of a script that must succeed.
func (s shell) run(t *testing.T, script string) string {
	t.Helper()
	out, err := s.try(t, script)
	if err != nil {
		t.Fatalf("running %s: %v\n%s", script, err, out)
	}
	return out
}

// expect checks that a script succeeds and prints each text.
func (s shell) expect(t *testing.T, script string, texts ...string) {
	t.Helper()
	out := s.run(t, script)
	for _, text := range texts {
		if !strings.Contains(out, text) {
			t.Errorf("%s did not print %q:\n%s", script, text, out)
		}
	}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// replace replaces the matches of a pattern in a file. The pattern must match.
func replace(t *testing.T, path, pattern, with string) {
	t.Helper()
	text := read(t, path)
	matcher := regexp.MustCompile(pattern)
	if !matcher.MatchString(text) {
		t.Fatalf("%s has no match of %s", path, pattern)
	}
	write(t, path, matcher.ReplaceAllString(text, with))
}

// copyRepository commits the files of the repository to a new one, and returns a shell in it and its remote's folder.
// The copy builds only for this machine, because each platform compiles all anew. It publishes nothing on GitHub.
func copyRepository(t *testing.T) (repository shell, remote string) {
	t.Helper()
	if !*withGoreleaser {
		t.Skip("needs -goreleaser")
	}
	remote = filepath.Join(t.TempDir(), "jatah.git")
	repository = shell{dir: t.TempDir(), env: []string{
		"remote=" + remote, "GIT_CONFIG_GLOBAL=/dev/null",
		"GIT_AUTHOR_NAME=test", "GIT_AUTHOR_EMAIL=test@example.com",
		"GIT_COMMITTER_NAME=test", "GIT_COMMITTER_EMAIL=test@example.com",
	}}
	original := shell{dir: root, env: []string{"copy=" + repository.dir}}
	original.run(t, `tar -c --exclude=./.git --exclude=./dist --exclude=node_modules . | tar -x -o -C "$copy"`)

	config := filepath.Join(repository.dir, ".goreleaser.yaml")
	replace(t, config, `targets: .*`, "targets: [linux_"+runtime.GOARCH+"]")
	replace(t, config, `(?m)^release:$`, "release:\n  disable: true")
	write(t, filepath.Join(repository.dir, "CHANGELOG.md"), "## "+version(t)+"\n")
	repository.run(t, `git init -q -b main && git add . && git commit -q -m copy
		git init -q -b main --bare "$remote" && git remote add origin "$remote" && git push -q origin main`)
	return repository, remote
}
