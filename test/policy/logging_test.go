package policy

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// A package that finds the default logger by itself would write lines without Jatah's label into an application's log.
func TestOnlyPackageLoggingUsesTheDefaultLogger(t *testing.T) {
	scale.SkipIfSmall(t)
	call := regexp.MustCompile(`(?m)^[^/\n]*\b(slog\.(Default|With|Log|Debug|Info|Warn|Error)(Context|Attrs)?)\(`)
	mine, _ := listPackages(t)
	files, _ := filepath.Glob("contrib/*/*.go") // go list omits nested modules
	for _, p := range mine {
		if name, _ := short(p.ImportPath); !matches(outside+" contrib/... internal/lib/logging", name) {
			more, _ := filepath.Glob(filepath.Join(name, "*.go"))
			files = append(files, more...)
		}
	}
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if found := call.FindSubmatch(source); found != nil {
			t.Errorf("%s calls %s; use logging.Labeled", file, found[1])
		}
	}
}
