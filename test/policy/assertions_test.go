package policy

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

var enablingTestMain = regexp.MustCompile(`func TestMain\(m \*testing\.M\) {\s+assertions\.Enable\(\)`)

// The engine's assertions are off by default, and tests pass without them, so nobody would notice a missing call.
func TestTestsOfTheEngineEnableItsAssertions(t *testing.T) {
	// Users copy the tests of the examples.
	const exempt = "examples/..."
	enables := func(file string) bool {
		source, err := os.ReadFile(file)
		return err == nil && enablingTestMain.Match(source)
	}
	mine, all := listPackages(t)
	checked := 0
	for _, p := range mine {
		name, _ := short(p.ImportPath)
		if matches(exempt, name) || !slices.Contains(all[p.ImportPath+".test"].Deps, module+"/internal/lib/invariant") {
			continue
		}
		checked++
		files, _ := filepath.Glob(filepath.Join(name, "*_test.go"))
		if !slices.ContainsFunc(files, enables) {
			t.Errorf("the tests of %q link the engine: begin their TestMain with assertions.Enable()", name)
		}
	}
	if checked == 0 {
		t.Error("no test links internal/lib/invariant: has it moved?")
	}
}
