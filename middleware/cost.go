package middleware

import (
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/normalize"
)

// Cost returns a request's cost in tokens, before the request is served. An error that wraps ErrRequest denies the
// request with 400. It is called concurrently.
type Cost func(*Request) (int64, error)

// Fixed returns a constant cost. A negative cost counts as 0.
func Fixed(tokens int64) Cost {
	tokens = max(0, tokens)
	return func(*Request) (int64, error) { return tokens, nil }
}

// Sum adds costs. The result saturates at math.MaxInt64, which no limit admits.
func Sum(costs ...Cost) Cost {
	return join(costs, saturatingAdd)
}

// Max is the largest of several costs.
func Max(costs ...Cost) Cost {
	return join(costs, func(a, b int64) int64 { return max(a, b) })
}

// join combines costs. A negative cost counts as 0, so it cannot make the others cheaper.
func join(costs []Cost, with func(a, b int64) int64) Cost {
	costs = slices.Clone(costs)
	return func(q *Request) (total int64, err error) {
		for _, cost := range costs {
			c, err := cost(q)
			if err != nil {
				return 0, err
			}
			total = with(total, max(0, c))
		}
		return total, nil
	}
}

// saturatingAdd adds two non-negative numbers without overflow.
func saturatingAdd(a, b int64) int64 {
	if a > math.MaxInt64-b {
		return math.MaxInt64
	}
	return a + b
}

// ByPath looks up the cost by the patterns of [Path]. A pattern without a star wins, and then the longer pattern. Other
// paths cost 1, unless "/*" has a cost. If the path can be read in several ways, the highest cost counts.
func ByPath(costs map[string]int64) Cost {
	patterns := slices.SortedFunc(maps.Keys(costs), func(a, b string) int {
		if starA, starB := strings.Contains(a, "*"), strings.Contains(b, "*"); starA != starB {
			if starB {
				return -1
			}
			return 1
		}
		if len(a) != len(b) {
			return len(b) - len(a)
		}
		return strings.Compare(a, b)
	})
	costs = maps.Clone(costs)
	return func(q *Request) (int64, error) {
		return q.highest(func(p string) int64 {
			for _, pattern := range patterns {
				if q.under(pattern, p) {
					return max(0, costs[pattern])
				}
			}
			return 1
		})
	}
}

// listedCost returns the highest cost that the limit's Costs have for any variant of the path.
func (q *Request) listedCost(l *jatah.Limiter) (int64, error) {
	if len(l.LimitFor("").Costs) == 0 { // as for most limits, so the path need not be read
		return 1, nil
	}
	return q.highest(func(p string) int64 { return l.HighestCost(p) })
}

// Bounds limit the cost of [Field.Per]. All fields are in tokens.
type Bounds struct {
	// Min is the lowest cost. The default is 1.
	Min int64 `yaml:"min" min:"1"`
	// Max is the highest cost. It also applies if the body is too long or unavailable. With 0 there is no maximum, and
	// such a request gets 400. Your handler should reject numbers above the maximum.
	Max int64 `yaml:"max" min:"1"`
	// Missing is the cost if the number is absent or 0, where many programs use a default. The default is Min.
	Missing int64 `yaml:"missing" min:"1"`
}

// Per charges one token for every started group of units. Query("rows").Per(500, Bounds{Max: 100}) costs 3 for
// ?rows=1001. A units below 1 counts as 1.
//
// Odd input never makes a request cheap. If the field is repeated, the larger number counts. Anything but a whole,
// non-negative number gets 400. A number that overflows costs Max, or more than any limit admits. If the application
// may overlook the field, as with ?ROWS=1, the request costs at least Missing.
func (f Field) Per(units int64, b Bounds) Cost {
	units = max(1, units)
	b.Min = max(1, b.Min)
	if b.Missing <= 0 {
		b.Missing = b.Min
	}
	bounded := func(c int64) int64 {
		c = max(c, b.Min)
		if b.Max > 0 {
			c = min(c, b.Max)
		}
		return c
	}
	leaf := func(text string) (int64, bool) {
		n, ok := number(text)
		if n == 0 {
			return b.Missing, ok
		}
		return (n-1)/units + 1, ok
	}
	return func(q *Request) (int64, error) {
		v := f.read(q, leaf)
		switch {
		case v.unsearched && b.Max > 0:
			return b.Max, nil
		case v.unsearched || v.malformed:
			return 0, f.unreadable(v, "sets the cost", "a whole number, 0 or more")
		case !v.certain:
			return bounded(max(v.cost, b.Missing)), nil
		}
		return bounded(v.cost), nil
	}
}

// Table looks up the cost by value, as in Query("deep_scan").Table(map[string]int64{"true": 5}). It ignores case and
// surrounding spaces. The entry "" is the cost without the field, by default 1. An unknown value has the table's
// highest cost, because programs also read 1, on and yes as true. So does a body that is too long or unavailable.
func (f Field) Table(costs map[string]int64) Cost {
	table := make(map[string]int64, len(costs))
	most := int64(1)
	for value, cost := range costs {
		value = folded(value)
		table[value] = max(table[value], cost)
		most = max(most, cost)
	}
	if _, ok := table[""]; !ok {
		table[""] = 1
	}
	leaf := func(text string) (int64, bool) {
		if cost, ok := table[folded(text)]; ok {
			return cost, true
		}
		return most, true
	}
	return func(q *Request) (int64, error) {
		v := f.read(q, leaf)
		switch {
		case v.unsearched:
			return most, nil
		case v.malformed:
			return 0, f.unreadable(v, "sets the cost", "one value")
		case !v.certain:
			return max(v.cost, table[""]), nil
		}
		return v.cost, nil
	}
}

func folded(value string) string { return normalize.Fold(strings.TrimSpace(value)) }

// number reads a non-negative whole number. An empty text is 0, and an overflow saturates.
func number(text string) (n int64, ok bool) {
	text = strings.TrimPrefix(strings.TrimSpace(text), "+")
	for _, c := range []byte(text) {
		if c < '0' || c > '9' {
			return 0, false
		}
		if digit := int64(c - '0'); n > (math.MaxInt64-digit)/10 {
			n = math.MaxInt64
		} else {
			n = n*10 + digit
		}
	}
	return n, true
}
