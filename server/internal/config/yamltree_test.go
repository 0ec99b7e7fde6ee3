package config

import (
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/server/internal/yamltree"
)

func TestAFileWithTooManyValuesIsRejected(t *testing.T) {
	scale.SkipIfSmall(t)
	_, problem := yamltree.Parse("jatah.yaml", []byte(strings.Repeat("a: 1\n", 500_000)))
	if problem == nil || !strings.Contains(problem.Text, "keys and values") {
		t.Errorf("got %v, want that the file has too many values", problem)
	}
}

func TestALargeFileOfDataIsRejectedBeforeItIsParsed(t *testing.T) {
	for _, item := range []string{"1,", "- 1\n"} {
		_, problem := yamltree.Parse("jatah.yaml", []byte("@"+strings.Repeat(item, 1<<20))) // @ is not YAML
		if problem == nil || !strings.Contains(problem.Text, "lines and commas") {
			t.Errorf("%q: got %v, want that the file has too many lines and commas", item, problem)
		}
	}
}

func TestALongFileIsNotTooDeep(t *testing.T) {
	many := "# ---" + strings.Repeat("-", 5000) + "\nlimits:\n" +
		strings.Repeat("  - {name: a, plans: {}, overrides: []} # ----\n", 3000)
	if _, problem := yamltree.Parse("jatah.yaml", []byte(many)); problem != nil {
		t.Errorf("%v: %s", problem.Place, problem.Text)
	}
}
