package inspect_test

import (
	"testing"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// Different definitions have different digests. Unused fields do not matter.
func TestDigestsTellDefinitionsApart(t *testing.T) {
	a := jatah.Limit{Name: "api", Rate: jatah.PerMinute(5),
		Overrides: []jatah.Override{{Key: "vip", Rate: jatah.PerSecond(1)}}}
	b := a
	b.Overrides = []jatah.Override{{Key: "vip", Rate: jatah.PerSecond(2)}}
	same := a
	same.Costs, same.Plans = map[string]int64{}, map[string]jatah.Plan{}
	expect.Equal(t, "digest with empty maps", inspect.DigestLimit(same), inspect.DigestLimit(a))
	for _, other := range []jatah.Limit{b, {Name: "api", Rate: a.Rate}} {
		if inspect.DigestLimit(other) == inspect.DigestLimit(a) {
			t.Errorf("%+v has the same digest as %+v", other, a)
		}
	}
}
