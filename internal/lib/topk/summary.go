package topk

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Summary holds the counts of a time span that ends now. It is sent between nodes, so new fields must be appended, here
// and in Item.
type Summary struct {
	Span   time.Duration // the time that the counts cover, at most Window
	Sample int64         // 1: exact. N: one in N was recorded, so a count is off by about sqrt(count*N)
	Floor  int64         // the highest possible count of a key that is not listed
	Items  []Item        // the largest first
}

// Item is one key. Its true count is between Count and Count+Error.
type Item struct {
	Key          string
	Count, Error int64
	Rate         float64 `msgpack:"-"` // Count per second
}

// SetRates computes the rates from the counts and the span. Rates are not sent, so the receiver calls it too.
func (s *Summary) SetRates() {
	for i := range s.Items {
		s.Items[i].Rate = float64(s.Items[i].Count) / s.Span.Seconds()
	}
}

func (s *Summary) sort() {
	slices.SortFunc(s.Items, func(a, b Item) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Error, b.Error), strings.Compare(a.Key, b.Key))
	})
}

// Truncate keeps the largest items: at most n, and at most limit bytes as measured by Size. It raises Floor to cover
// the dropped items.
func (s *Summary) Truncate(n, limit int) {
	keep := 0
	for size := 0; keep < min(n, len(s.Items)); keep++ {
		size += s.Items[keep].Size()
		if size > limit {
			break
		}
	}
	for _, x := range s.Items[keep:] {
		s.Floor = max(s.Floor, add(x.Count, x.Error))
	}
	s.Items = s.Items[:keep:keep]
}

// Size estimates the encoded size of an item in bytes.
func (x *Item) Size() int { return len(x.Key) + 40 }

// Find returns the count and the error of one key.
func (s *Summary) Find(key string) Item {
	for _, x := range s.Items {
		if x.Key == key {
			return x
		}
	}
	return Item{Key: key, Error: s.Floor}
}

// Merge adds up the summaries of several nodes. If a summary does not list a key, its Floor is added to that key's
// error.
func Merge(all []Summary) Summary {
	m := Summary{Sample: 1}
	type sum struct {
		Item
		listed int64 // sum of the floors of the nodes that list it
	}
	sums := map[string]*sum{}
	for _, s := range all {
		floor := max(s.Floor, 0)
		m.Span = max(m.Span, s.Span)
		m.Sample = max(m.Sample, s.Sample)
		m.Floor = add(m.Floor, floor)
		for _, x := range s.Items {
			y := sums[x.Key]
			if y == nil {
				y = &sum{Item: Item{Key: x.Key}}
				sums[x.Key] = y
			}
			y.Count = add(y.Count, x.Count)
			y.Error = add(y.Error, x.Error)
			y.Rate += x.Rate
			y.listed = add(y.listed, floor)
		}
	}
	for _, y := range sums {
		y.Error = add(y.Error, m.Floor-y.listed)
		m.Items = append(m.Items, y.Item)
	}
	m.sort()
	return m
}

// Subtract takes the counts of other off those of s, down to 0. Their errors add up.
func (s *Summary) Subtract(other Summary) {
	byKey := make(map[string]Item, len(other.Items))
	for _, x := range other.Items {
		byKey[x.Key] = x
	}
	for i := range s.Items {
		x := &s.Items[i]
		less, kept := byKey[x.Key]
		if !kept {
			less.Error = other.Floor
		}
		least := max(0, x.Count-add(less.Count, less.Error))
		most := max(0, add(x.Count, x.Error)-less.Count)
		x.Rate *= float64(least) / float64(max(1, x.Count))
		x.Count, x.Error = least, most-least
	}
	s.sort()
}
