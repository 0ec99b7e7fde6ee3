package release

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// fakeTools puts one fake in the place of go and of the tools that go installs, because the real ones need a network
// and minutes. The fake fails where $FAIL says so.
const fakeTools = `
mkdir -p bin db/index
touch db/index/db.json
cat >bin/go <<'END'
#!/bin/sh
case "${0##*/} $1" in
"$FAIL") exit 3 ;;
"go install") cp "$0" "$GOBIN/$(basename "${2%@*}")" ;;
"go run") echo '{"components": [{"name": "../..", "purl": "pkg:golang/../..@(devel)"}], "dependencies": []}' ;;
esac
END
chmod +x bin/go
export PATH=$PWD/bin:$PATH GOVULNDB=file://$PWD/db
`

func TestTheScriptsFailIfTheirToolsDo(t *testing.T) {
	scale.SkipIfSmall(t)
	for _, program := range []string{"bash", "jq"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip("needs " + program)
		}
	}
	scripts, err := filepath.Abs(root + "/.ci")
	if err != nil {
		t.Fatal(err)
	}
	for command, code := range map[string]int{
		`"$ci/sbom" v1.2.3 jatah out && grep 'pkg:npm/uplot@[0-9]' out`: 0,
		`"$ci/sbom" v1.2.3 jatah out && grep /jatah@v1.2.3 out`:         0,
		`FAIL='go run' "$ci/sbom" v1.2.3 jatah out`:                     3,
		`"$ci/vulnerabilities"`:                                         0,
		`FAIL='govulncheck -db' "$ci/vulnerabilities"`:                  3,
		`FAIL='govulncheck -db' "$ci/vulnerabilities" --if-reachable`:   3,
		`GOVULNDB=file:///absent "$ci/vulnerabilities"`:                 1,
		`GOVULNDB=file:///absent "$ci/vulnerabilities" --if-reachable`:  0,
	} {
		cmd := exec.CommandContext(t.Context(), "bash", "-ec", fakeTools+command)
		cmd.Dir = t.TempDir()
		cmd.Env = append(os.Environ(), "ci="+scripts)
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != code {
			t.Errorf("%s: %v, want code %d\n%s", command, err, code, out)
		}
	}
}
