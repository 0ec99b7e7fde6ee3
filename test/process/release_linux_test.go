package process

import (
	"debug/buildinfo"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestTheProgramHasTheLicenceOfEachLinkedModule(t *testing.T) {
	needProcesses(t)
	info, err := buildinfo.ReadFile(binary)
	if err != nil || len(info.Deps) == 0 {
		t.Fatalf("the program names no modules: %v", err)
	}
	_, out, _ := program(t, "version", "--licenses")
	for _, m := range info.Deps {
		if !strings.Contains(out, "\n"+m.Path+"@"+m.Version) {
			t.Errorf("%s is missing; run: go generate ./internal/licenses", m.Path)
		}
	}
}

func TestTheImageIsPinnedAndHasLicences(t *testing.T) {
	text, err := os.ReadFile("../../deploy/Dockerfile")
	if err != nil {
		t.Fatal(err)
	}
	pinned := regexp.MustCompile(`^FROM scratch\s|@sha256:[0-9a-f]{64}\s`)
	unwrapped := strings.ReplaceAll(string(text), "\\\n", "")
	for line := range strings.Lines(unwrapped) {
		if strings.HasPrefix(line, "FROM") && !pinned.MatchString(line) {
			t.Errorf("no digest: %s", line)
		}
	}
	if !strings.Contains(string(text), " internal/licenses/licenses.txt /licenses/") {
		t.Error("the licences are not copied")
	}
}

// releaseSandbox copies the scripts to the current directory. One fake plays go and the tools that go installs,
// because the real ones need a network and minutes. It fails where $FAIL says so.
const releaseSandbox = `
mkdir -p bin db/index internal/licenses
cp -r "$REPOSITORY/.ci" .
ln -s "$REPOSITORY/internal/web" internal
touch LICENSE db/index/db.json internal/licenses/licenses.txt
cat >bin/go <<'END'
#!/bin/sh
case "${0##*/} $1" in
"$FAIL") exit 3 ;;
"go install") cp "$0" "$GOBIN/$(basename "${2%@*}")" ;;
"go build" | "cyclonedx-gomod bin") echo '{"dependencies": []}' >"$3" ;;
esac
END
chmod +x bin/go
export PATH=$PWD/bin:$PATH GOVULNDB=file://$PWD/db
`

func TestAReleaseNeedsEveryCheck(t *testing.T) {
	for _, program := range []string{"bash", "jq"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip("needs " + program)
		}
	}
	repository, _ := filepath.Abs("../..")
	const release = ".ci/release v1.2.3 linux/arm64"
	for _, c := range []struct {
		command     string
		code, files int
	}{
		{release + " && grep 'pkg:npm/uplot@[0-9]' dist/*/*.cdx.json", 0, 3},
		{"GOVULNDB=file:///absent " + release, 1, 0},
		{"FAIL='govulncheck -db' " + release, 3, 0},
		{"FAIL='go test' " + release, 3, 0},
		{"FAIL='cyclonedx-gomod bin' " + release, 3, 0},
		{".ci/release latest", 2, 0},
		{"GOVULNDB=file:///absent .ci/vulnerabilities --if-reachable", 0, 0},
		{"FAIL='govulncheck -db' .ci/vulnerabilities --if-reachable", 3, 0},
	} {
		cmd := exec.CommandContext(t.Context(), "bash", "-ec", releaseSandbox+c.command)
		cmd.Dir, cmd.Env = t.TempDir(), append(os.Environ(), "REPOSITORY="+repository)
		out, err := cmd.CombinedOutput()
		files, _ := filepath.Glob(cmd.Dir + "/dist/*/*")
		if cmd.ProcessState.ExitCode() != c.code || len(files) != c.files {
			t.Errorf("%s: %v and files %q; want code %d and %d files\n%s", c.command, err, files, c.code, c.files, out)
		}
	}
}
