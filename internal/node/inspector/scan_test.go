package inspector

import (
	"slices"
	"testing"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/keyscan"
	"github.com/jatah-io/jatah/internal/node/keys"
)

func TestASearchFindsWholePartsInAllLimits(t *testing.T) {
	n := alone(t)
	var want []keyscan.Name
	for _, limit := range []string{"a", "b"} {
		l := define(t, n, limit)
		for _, key := range []string{"bob", "bobby", keys.Join("org", "bob"), keys.Join("org", "bobby")} {
			hybrid.Correction{N: 1}.Apply(t.Context(), hybrid.Receipt{Limiter: l, Key: key})
		}
		want = append(want, keyscan.Name{Limit: limit, Key: keys.Join("org", "bob")},
			keyscan.Name{Limit: limit, Key: "bob"})
	}
	for _, count := range []int{3, 4} {
		s := n.scanAll(t.Context(), scanRequest{Text: "bob", Whole: true, Count: count})
		var got []keyscan.Name
		for _, k := range s.keys {
			got = append(got, k.Name)
		}
		more := s.last.Key != ""
		if !slices.Equal(got, want[:count]) || more != (count < len(want)) {
			t.Errorf("at most %d: %q, more: %v", count, got, more)
		}
	}
}
