// Package costs finds the cost of a route in jatah.Limit.Costs.
package costs

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// MaxRoute is the longest route in Limit.Costs, in bytes.
const MaxRoute = 1024

// Table maps routes to costs. It never changes, so it is safe for concurrent use.
type Table struct {
	costs    map[string]int64 // as given to New
	exact    map[string]int64
	prefixes map[string]int64 // without the star
	lengths  []int            // the distinct lengths of the prefixes, longest first
}

// New returns a table with a copy of costs, which have passed Check.
func New(costs map[string]int64) *Table {
	if len(costs) == 0 {
		return &Table{}
	}
	t := &Table{costs: maps.Clone(costs), exact: map[string]int64{}, prefixes: map[string]int64{}}
	for route, cost := range costs {
		prefix, isPrefix := strings.CutSuffix(route, "*")
		if !isPrefix {
			t.exact[route] = cost
			continue
		}
		t.prefixes[prefix] = cost
		t.lengths = append(t.lengths, len(prefix))
	}
	slices.Sort(t.lengths)
	t.lengths = slices.Compact(t.lengths)
	slices.Reverse(t.lengths)
	return t
}

// Map returns the costs as they were given. The caller must not change them.
func (t *Table) Map() map[string]int64 { return t.costs }

// Of returns the cost of a route, in tokens.
func (t *Table) Of(route string) int64 {
	if c, ok := t.exact[route]; ok {
		return c
	}
	for _, n := range t.lengths {
		if n > len(route) {
			continue
		}
		if c, ok := t.prefixes[route[:n]]; ok {
			return c
		}
	}
	return 1
}

// Check returns an error for the first bad cost, in the order of routes. burst is the largest burst of the limit and
// its plans. A burst of 0 denies everything, and so accepts any cost.
func Check(costs map[string]int64, burst int64) error {
	bad := func(route, format string, args ...any) error {
		return fmt.Errorf("the cost of route %.80q %s", route, fmt.Sprintf(format, args...))
	}
	for _, route := range slices.Sorted(maps.Keys(costs)) {
		cost := costs[route]
		star := strings.IndexByte(route, '*')
		switch {
		case route == "":
			return bad(route, `has no route; use "*" for all other routes`)
		case len(route) > MaxRoute:
			return bad(route, "has a route of %d bytes; at most %d are allowed", len(route), MaxRoute)
		case star >= 0 && star != len(route)-1:
			return bad(route, `has a star before its end; only a final "*" is a wildcard, as in "/search/*"`)
		case cost < 0:
			return bad(route, "is %d; it must be 0 or more", cost)
		case cost > burst && burst > 0:
			return bad(route, "is %d, above the burst %d: it could never pass; raise the burst or lower the cost",
				cost, burst)
		}
	}
	return nil
}
