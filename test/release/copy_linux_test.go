package release

import (
	"flag"
	"fmt"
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

// gitEnv lets Git commit, whatever the machine's settings are.
var gitEnv = []string{
	"GIT_CONFIG_GLOBAL=/dev/null", "GIT_AUTHOR_NAME=test", "GIT_AUTHOR_EMAIL=test@example.com",
	"GIT_COMMITTER_NAME=test", "GIT_COMMITTER_EMAIL=test@example.com",
}

// newUser returns a shell in an empty folder, in which Go gets Jatah from a remote's folder, through a git URL.
//
// The user has a module cache of their own, so that the machine's never holds a false release.
// Other modules come from the machine's cache, which go.sum has checked.
func newUser(t *testing.T, remote string) shell {
	t.Helper()
	machine := shell{dir: root}
	proxies := strings.Fields(machine.run(t, "go env GOMODCACHE GOPROXY"))
	return shell{dir: t.TempDir(), env: []string{
		"GOMODCACHE=" + t.TempDir(), "GOBIN=" + t.TempDir(), "GOWORK=off", "GOSUMDB=off", "GOPRIVATE=" + module,
		"GOPROXY=file://" + proxies[0] + "/cache/download," + proxies[1],
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://" + remote + ".insteadOf",
		"GIT_CONFIG_VALUE_0=https://" + module,
		// With the settings of the release, Go need not compile the other modules again.
		"CGO_ENABLED=0", "GOFLAGS=" + strings.TrimSpace(machine.run(t, "go env GOFLAGS")) + " -trimpath -modcacherw",
	}}
}

// install builds a new module that imports a nested one at a version, and checks which Jatah it gets.
func (s shell) install(t *testing.T, folder, at, wantJatah string) {
	t.Helper()
	nested := module + "/" + folder
	s.dir = t.TempDir()
	write(t, filepath.Join(s.dir, "hello.go"), fmt.Sprintf("package hello\n\nimport _ %q\n", nested))
	s.run(t, fmt.Sprintf("go mod init hello && go get %s@%s && go mod tidy && go build", nested, at))
	s.expect(t, "go list -m "+module, module+" "+wantJatah)
}

// copyRepository commits the files of the repository to a new one, and returns a shell in it and its remote's folder.
// The copy is prepared for a release, and builds only for this machine, because each platform compiles all anew. It
// publishes nothing on GitHub.
func copyRepository(t *testing.T) (repository shell, remote string) {
	t.Helper()
	if !*withGoreleaser {
		t.Skip("needs -goreleaser")
	}
	remote = filepath.Join(t.TempDir(), "jatah.git")
	repository = shell{dir: t.TempDir(), env: append([]string{"remote=" + remote}, gitEnv...)}
	original := shell{dir: root, env: []string{"copy=" + repository.dir}}
	original.run(t, `tar -c --exclude=./.git --exclude=./dist --exclude=node_modules . | tar -x -o -C "$copy"`)

	config := filepath.Join(repository.dir, ".goreleaser.yaml")
	replace(t, config, `targets: .*`, "targets: [linux_"+runtime.GOARCH+"]")
	replace(t, config, `(?m)^release:$`, "release:\n  disable: true")
	write(t, filepath.Join(repository.dir, "CHANGELOG.md"), "## "+version(t)+"\n")
	repository.run(t, raise(t, "v"+version(t)))
	repository.run(t, `git init -q -b main && git add . && git commit -q -m copy
		git init -q -b main --bare "$remote" && git remote add origin "$remote" && git push -q origin main`)
	return repository, remote
}

// raise returns the command with which CONTRIBUTING.md makes the nested modules require a version.
func raise(t *testing.T, version string) string {
	t.Helper()
	return "version=" + version + "\n" + find(t, "CONTRIBUTING.md", `(?s)\n(for file in contrib/.*?done)\n`)
}
