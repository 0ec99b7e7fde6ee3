package process

import (
	"debug/buildinfo"
	"os"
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
	pinned := regexp.MustCompile(`^FROM (scratch|base|runtime)\s|@sha256:[0-9a-f]{64}\s`)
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
