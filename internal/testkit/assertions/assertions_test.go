package assertions

import (
	"flag"
	"testing"

	"github.com/jatah-io/jatah/internal/invariant"
)

func TestAssertionsAreOffUntilEnabled(t *testing.T) {
	if invariant.Enabled {
		t.Error("the assertions are on by default, so they could crash a user's program")
	}
	Enable()
	t.Cleanup(func() { invariant.Enabled = false })
	if want := flag.Lookup("test.bench").Value.String() == ""; invariant.Enabled != want {
		t.Errorf("after Enable, Enabled is %v, want %v", invariant.Enabled, want)
	}
}

func TestBenchmarksAndFuzzingAreRecognized(t *testing.T) {
	for arg, want := range map[string]bool{
		"-test.v": false, "-test.benchmem": false, "serve": false,
		"-test.bench=.": true, "-test.bench": true, "-test.fuzz=FuzzServe": true,
	} {
		if got := isBenchOrFuzz(arg); got != want {
			t.Errorf("isBenchOrFuzz(%q) = %v, want %v", arg, got, want)
		}
	}
}
