package yamltree_test

import (
	"strings"
	"testing"

	"github.com/jatah-io/jatah/server/internal/yamltree"
	"github.com/jatah-io/jatah/test/kit/scale"
)

func TestAFileWithTooManyValuesIsRejected(t *testing.T) {
	scale.SkipIfSmall(t)
	_, problem := yamltree.Parse("jatah.yaml", []byte("["+strings.Repeat("1,", 1_000_000)+"]"))
	if problem == nil || !strings.Contains(problem.Text, "keys and values") {
		t.Errorf("got %v, want that the file has too many values", problem)
	}
}

func TestALongFileIsNotTooDeep(t *testing.T) {
	many := "# ---" + strings.Repeat("-", 5000) + "\nlimits:\n" +
		strings.Repeat("  - {name: a, plans: {}, overrides: []} # ----\n", 3000)
	if _, problem := yamltree.Parse("jatah.yaml", []byte(many)); problem != nil {
		t.Errorf("%v: %s", problem.Place, problem.Text)
	}
}
