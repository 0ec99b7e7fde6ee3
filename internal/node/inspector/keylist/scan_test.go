package keylist

import (
	"slices"
	"testing"

	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/lib/keys"
	"github.com/jatah-io/jatah/internal/lib/keyscan"
	"github.com/jatah-io/jatah/internal/node/inspector/members"
	"github.com/jatah-io/jatah/test/kit/testcore"
)

func TestASearchFindsWholePartsInAllLimits(t *testing.T) {
	c := testcore.Standalone(t)
	sc := New(c, members.New(c))
	var want []keyscan.Name
	for _, limit := range []string{"a", "b"} {
		l := testcore.Define(t, c, limit)
		for _, key := range []string{"bob", "bobby", keys.Join("org", "bob"), keys.Join("org", "bobby")} {
			hybrid.Correction{N: 1}.Apply(t.Context(), hybrid.Receipt{Limiter: l, Key: key})
		}
		want = append(want, keyscan.Name{Limit: limit, Key: keys.Join("org", "bob")},
			keyscan.Name{Limit: limit, Key: "bob"})
	}
	for _, count := range []int{3, 4} {
		s := sc.ScanAll(t.Context(), ScanRequest{Text: "bob", Whole: true, Count: count})
		var got []keyscan.Name
		for _, k := range s.Keys {
			got = append(got, k.Name)
		}
		more := s.Last.Key != ""
		if !slices.Equal(got, want[:count]) || more != (count < len(want)) {
			t.Errorf("at most %d: %q, more: %v", count, got, more)
		}
	}
}
