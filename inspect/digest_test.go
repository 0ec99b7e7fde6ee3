package inspect_test

import (
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
)

// Different definitions have different digests. Unused fields do not matter.
func TestDigestsTellDefinitionsApart(t *testing.T) {
	a := jatah.Limit{Name: "api", Rate: jatah.PerMinute(5),
		Overrides: []jatah.Override{{Key: "vip", Rate: jatah.PerSecond(1)}}}
	b := a
	b.Overrides = []jatah.Override{{Key: "vip", Rate: jatah.PerSecond(2)}}
	same := a
	same.Costs, same.Plans = map[string]int64{}, map[string]jatah.Plan{}
	if inspect.DigestLimit(a) != inspect.DigestLimit(same) || inspect.DigestLimit(a) == inspect.DigestLimit(b) ||
		inspect.DigestLimit(a) == inspect.DigestLimit(jatah.Limit{Name: "api", Rate: jatah.PerMinute(5)}) {
		t.Error(inspect.DigestLimit(a), inspect.DigestLimit(same), inspect.DigestLimit(b))
	}
}
