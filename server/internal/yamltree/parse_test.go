package yamltree

import (
	"strings"
	"testing"
)

func TestALongFileIsNotTooDeep(t *testing.T) {
	many := "# ---" + strings.Repeat("-", 5000) + "\nlimits:\n" +
		strings.Repeat("  - {name: a, plans: {}, overrides: []} # ----\n", 3000)
	if line := tooDeep([]byte(many)); line != 0 {
		t.Errorf("too deep in line %d", line)
	}
}
