package inspector

import (
	"fmt"
	"slices"
	"testing"

	"github.com/jatah-io/jatah/hybrid/usage"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/lib/keys"
	"github.com/jatah-io/jatah/internal/lib/keyscan"
	"github.com/jatah-io/jatah/internal/lib/wire"
)

func TestASearchFindsWholePartsInAllLimits(t *testing.T) {
	c := standalone(t)
	sc := New(c)
	var want []keyscan.Name
	for _, limit := range []string{"a", "b"} {
		l := define(t, c, limit)
		for _, key := range []string{"bob", "bobby", keys.Join("org", "bob"), keys.Join("org", "bobby")} {
			usage.Correction{N: 1}.Apply(t.Context(), usage.Receipt{Limiter: l, Key: key})
		}
		want = append(want, keyscan.Name{Limit: limit, Key: keys.Join("org", "bob")},
			keyscan.Name{Limit: limit, Key: "bob"})
	}
	for _, count := range []int{3, 4} {
		s := sc.scanAll(t.Context(), scanRequest{Text: "bob", Whole: true, Count: count})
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

func TestLaterPagesShareAScan(t *testing.T) {
	const total, count = 3000, 10
	c := standalone(t)
	l := define(t, c, "a")
	var want, got []string
	for i := range total {
		want = append(want, fmt.Sprintf("%04d", i))
		usage.Correction{N: 1}.Apply(t.Context(), usage.Receipt{Limiter: l, Key: want[i]})
	}
	matches := 0
	q := keyscan.Query{Count: count, Listing: new(keyscan.Listing), Match: func(string) bool { matches++; return true }}
	for more := true; more; more = q.After != (keyscan.Name{}) {
		page, err := c.Engine.Inventory.Scan(t.Context(), q)
		if err != nil || len(page.Keys) != count {
			t.Fatalf("after %q: %d keys (%v), want %d", q.After, len(page.Keys), err, count)
		}
		for _, k := range page.Keys {
			got = append(got, k.Name.Key)
		}
		q.After = page.Last
	}
	if !slices.Equal(got, want) || matches > 5*total {
		t.Errorf("got %d keys in %d matches, want each of %d once, in order, in a few matches", len(got), matches, total)
	}
}

func TestAMemberRejectsAScanForTooFewOrTooManyKeys(t *testing.T) {
	c := standalone(t)
	sc := New(c)
	for _, count := range []int{0, inspect.MaxKeys + 1} {
		if _, err := sc.handleScan(t.Context(), "n2", wire.Marshal(scanRequest{Count: count})); err == nil {
			t.Errorf("a scan for %d keys has passed", count)
		}
	}
}
