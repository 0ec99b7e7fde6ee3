package yamltree_test

import (
	"strings"
	"testing"

	"github.com/jatah-io/jatah/server/internal/yamltree"
)

func TestALongFileIsNotTooDeep(t *testing.T) {
	many := "# ---" + strings.Repeat("-", 5000) + "\nlimits:\n" +
		strings.Repeat("  - {name: a, plans: {}, overrides: []} # ----\n", 3000)
	if _, problem := yamltree.Parse("jatah.yaml", []byte(many)); problem != nil {
		t.Errorf("%v: %s", problem.Place, problem.Text)
	}
}
