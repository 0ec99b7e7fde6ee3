// Package costs finds the cost of a route in jatah.Limit.Costs.
package costs

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/jatah-io/jatah/internal/lib/normalize"
	"github.com/jatah-io/jatah/internal/lib/pathtree"
)

// MaxRoute is the longest route in Limit.Costs, in bytes.
const MaxRoute = 1024

// Table maps routes to costs. The costs never change. It is safe for concurrent use.
type Table struct {
	costs   map[string]int64 // as given to New
	longest int              // of the routes, in bytes and in lower case
	maxCost int64            // the highest cost that any route has
	sorted  []int64          // the distinct costs, lowest first
	literal index
	folded  index // of the routes in lower case; exact routes have no trailing slash
	folds   bool  // folded differs from literal

	unmatchable []string    // in order; see CheckPaths
	reported    atomic.Bool // by CheckPathsOnce
}

// index has routes in a form that is quick to search.
type index struct {
	exact     map[string]int64
	prefixes  map[string]template       // by the pattern without its star
	lengths   []int                     // the distinct lengths of the prefixes, longest first
	templates *pathtree.Tree[*template] // the routes with a parameter, or nil
}

// empty is the table of all limits without costs.
var empty Table

// New returns a table with a copy of costs, which have passed Check.
func New(costs map[string]int64) *Table {
	if len(costs) == 0 {
		return &empty
	}
	t := &Table{costs: maps.Clone(costs)}
	patterns, folded := map[string]int64{}, map[string]int64{}
	for route, cost := range costs {
		all := patternsOf(route)
		if isUnmatchable(route, all[0]) {
			t.unmatchable = append(t.unmatchable, route)
		}
		for _, pattern := range all {
			patterns[pattern] = max(patterns[pattern], cost)
			lower := strings.TrimSuffix(normalize.Fold(pattern), "/")
			folded[lower] = max(folded[lower], cost)
			t.longest = max(t.longest, len(lower))
		}
	}
	slices.Sort(t.unmatchable)
	t.literal = indexOf(patterns)
	t.sorted = slices.Compact(slices.Sorted(maps.Values(costs)))
	t.maxCost = max(slices.Max(t.sorted), t.Of("")) // "" stands for the routes that are not listed
	t.folded, t.folds = t.literal, !maps.Equal(folded, patterns)
	if t.folds {
		t.folded = indexOf(folded)
	}
	return t
}

func indexOf(patterns map[string]int64) index {
	x := index{exact: map[string]int64{}, prefixes: map[string]template{}}
	for written, cost := range patterns {
		t := newTemplate(written, cost)
		switch prefix, isPrefix := strings.CutSuffix(t.pattern, "*"); {
		case strings.HasPrefix(t.pattern, "/") && strings.Contains(t.pattern, parameter):
			x.templates = cmp.Or(x.templates, new(pathtree.Tree[*template]))
			pathtree.Add(x.templates, t.wholeElements(), &t)
		case isPrefix:
			x.prefixes[prefix] = t
			x.lengths = append(x.lengths, len(prefix))
		default:
			x.exact[t.pattern] = cost
		}
	}
	slices.Sort(x.lengths)
	x.lengths = slices.Compact(x.lengths)
	slices.Reverse(x.lengths)
	return x
}

// longestPrefix returns the longest listed prefix of a route. found is false if the route has none.
func (x *index) longestPrefix(route string) (prefix template, found bool) {
	for _, n := range x.lengths {
		if n > len(route) {
			continue
		}
		if t, ok := x.prefixes[route[:n]]; ok {
			return t, true
		}
	}
	return template{}, false
}

// byName returns the cost of a route that is listed itself or with parameters.
func (x *index) byName(route string) (cost int64, found bool) {
	if c, ok := x.exact[route]; ok {
		return c, true
	}
	matching := x.matching(make([]template, 0, 4), route)
	if len(matching) == 0 {
		return 0, false
	}
	return x.mostSpecific(matching, route, 0), true
}

// Map returns the costs as they were given. The caller must not change them.
func (t *Table) Map() map[string]int64 { return t.costs }

// CheckPaths returns an error if some routes match only their own text, as "POST /export" does. Their costs never
// apply to a caller that looks them up by the path.
func (t *Table) CheckPaths(limit string) error {
	if len(t.unmatchable) == 0 {
		return nil
	}
	return fmt.Errorf("costs of the limit %q are looked up by the path, which never matches %.80q: write only the path, "+
		"without a method, host or query, as in /export, /users/{id}, /v{version}/users or /files/*",
		limit, t.unmatchable[:min(10, len(t.unmatchable))])
}

// CheckPathsOnce is [Table.CheckPaths] for a log. Only its first call returns the error.
func (t *Table) CheckPathsOnce(limit string) error {
	if len(t.unmatchable) == 0 || t.reported.Load() || t.reported.Swap(true) {
		return nil
	}
	return t.CheckPaths(limit)
}

// MinSplitBurst returns the smallest burst, at least the given one, whose share on each node holds one token and every
// listed cost. A cost above the burst does not count, because it is meant for a larger plan and passes in no mode.
// The result saturates instead of overflowing.
func (t *Table) MinSplitBurst(burst int64, nodes int) int64 {
	n := int64(max(1, nodes))
	burst = max(burst, n)
	for _, cost := range t.sorted {
		if cost > burst {
			break
		}
		if cost > math.MaxInt64/n {
			return math.MaxInt64
		}
		burst = max(burst, cost*n)
	}
	return burst
}

// Of returns the cost of a route, in tokens.
func (t *Table) Of(route string) int64 {
	if c, ok := t.costs[route]; ok {
		return c
	}
	return t.literal.of(route)
}

// of returns the cost of the most specific entry for a path.
func (x *index) of(path string) int64 {
	if c, ok := x.exact[path]; ok {
		return c
	}
	return x.mostSpecific(x.matching(make([]template, 0, 4), path), path, 1)
}

// Highest is Of for a path that a client has supplied. Unless the path itself is listed, it costs at least as much as
// the routes that differ from it in case, in a trailing slash or in a suffix.
//
// A route with a parameter may scan the path once for each suffix. To bound that work, a table with such routes gives
// an overlong path the highest cost, as OfPath does.
func (t *Table) Highest(path string) int64 {
	if len(path) > maxPath && t.literal.templates != nil {
		return t.maxCost
	}
	if len(t.costs) == 0 {
		return 1
	}
	if cost, listed := t.literal.exact[path]; listed {
		return cost
	}
	matching := t.literal.matching(make([]template, 0, 4), path)
	highest := t.literal.mostSpecific(matching, path, 1)
	consider := func(cost int64, _ bool) { highest = max(highest, cost) }
	folded := normalize.Fold(path)
	stem := normalize.Stem(folded)
	whole := strings.TrimSuffix(folded, "/")
	if whole != path || t.folds { // otherwise that lookup has been made
		consider(t.folded.byName(whole))
	}
	// A route may have a suffix of its own, so cut the path before each suffix.
	lastCut := min(len(whole)-1, len(stem)+t.longest)
	for end := len(stem); end <= lastCut; end++ {
		if startsSuffix := strings.IndexByte(normalize.SuffixStarts, whole[end]) >= 0; startsSuffix {
			consider(t.folded.byName(whole[:end]))
		}
	}
	if slices.ContainsFunc(matching, func(t template) bool { return !t.isPrefix() }) {
		return highest // a router that has this route does not add a slash to find another
	}
	for _, route := range [...]string{folded, stem + "/"} {
		highest = max(highest, t.folded.mostSpecific(t.folded.matching(matching[:0], route), route, 0))
	}
	return highest
}

// maxPath is the longest path that OfPath reads, in bytes. Clients cut a path one byte later, to keep batches small.
const maxPath = 2048

// OfPath returns the cost of a path as it stands in a request line, without the query. That is the Highest of its
// variants. A path that is too long, malformed or too ambiguous costs as much as the most expensive route, so an odd
// path is never cheaper and never an error.
func (t *Table) OfPath(escaped string) int64 {
	if len(t.costs) == 0 {
		return 1
	}
	// A "?" may come from a framework that has unescaped %3F, so it is not safe to ignore what follows it.
	if len(escaped) > maxPath || strings.Contains(escaped, "?") {
		return t.maxCost
	}
	u, err := normalize.ParseTarget(escaped)
	if err != nil || u.Opaque != "" {
		return t.maxCost
	}
	variants, ok := normalize.Paths(u)
	if !ok {
		return t.maxCost
	}
	var highest int64
	for _, path := range variants {
		highest = max(highest, t.Highest(path))
	}
	return highest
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
			return bad(route, `has a * before its end; only a final "*" is a wildcard, as in "/search/*"`)
		case cost < 0:
			return bad(route, "is %d; it must be 0 or more", cost)
		case cost > burst && burst > 0:
			return bad(route, "is %d, above the burst %d: it could never pass; raise the burst or lower the cost",
				cost, burst)
		}
	}
	return nil
}
