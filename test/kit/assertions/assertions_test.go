package assertions_test

import (
	"os"
	"testing"

	"github.com/jatah-io/jatah/internal/lib/invariant"
	"github.com/jatah-io/jatah/test/kit/assertions"
)

// enabledByDefault is set before TestMain runs.
var enabledByDefault = invariant.Enabled

func TestAssertionsAreOffUntilEnabled(t *testing.T) {
	if enabledByDefault {
		t.Error("the assertions are on by default, so they could crash a user's program")
	}
}

func TestAssertionsStayOffInBenchmarksAndFuzzing(t *testing.T) {
	args, enabled := os.Args, invariant.Enabled
	t.Cleanup(func() { os.Args, invariant.Enabled = args, enabled })
	for arg, want := range map[string]bool{
		"-test.v": true, "-test.benchmem": true, "serve": true,
		"-test.bench=.": false, "-test.bench": false, "-test.fuzz=FuzzServe": false,
	} {
		os.Args, invariant.Enabled = []string{args[0], arg}, false
		assertions.Enable()
		if invariant.Enabled != want {
			t.Errorf("with the argument %q, Enabled is %v, want %v", arg, invariant.Enabled, want)
		}
	}
}
