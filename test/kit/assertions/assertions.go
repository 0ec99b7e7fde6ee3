// Package assertions switches on the assertions of package invariant in a test binary.
package assertions

import (
	"os"
	"slices"
	"strings"

	"github.com/jatah-io/jatah/internal/lib/invariant"
)

// Enable switches the assertions on. Call it first in TestMain, before any goroutine can read the switch.
//
// They stay off under -bench, which measures what users run, and under -fuzz, which forges messages that no correct
// node sends.
func Enable() { invariant.Enabled = !slices.ContainsFunc(os.Args, isBenchOrFuzz) }

// isBenchOrFuzz does not use package flag, because some test binaries also run as the jatah command, whose flags
// flag.Parse would reject.
func isBenchOrFuzz(arg string) bool {
	name, _, _ := strings.Cut(strings.TrimLeft(arg, "-"), "=")
	return name == "test.bench" || name == "test.fuzz"
}
