package advise

import (
	"maps"
	"slices"
)

// distribution counts users by a positive number. Numbers are rounded up to three digits, which bounds its size.
type distribution map[int64]int64

func (d distribution) add(n int64) {
	unit := int64(1)
	for n > 1000*unit {
		unit *= 10
	}
	d[(n+unit-1)/unit*unit]++
}

func (d distribution) users() (n int64) {
	for _, users := range d {
		n += users
	}
	return n
}

// percentile returns the smallest number that perMille thousandths of the users do not exceed. It is 0 without users.
func (d distribution) percentile(perMille int64) int64 {
	rank := (d.users()*perMille + 999) / 1000
	for _, n := range slices.Sorted(maps.Keys(d)) {
		rank -= d[n]
		if rank <= 0 {
			return n
		}
	}
	return 0
}

func (d distribution) percentiles() Percentiles {
	return Percentiles{P50: d.percentile(500), P95: d.percentile(950), P99: d.percentile(990), P999: d.percentile(999)}
}

// histogram returns bins that end at round numbers.
func (d distribution) histogram() []Bin {
	bins := []Bin{{From: 1, To: 1}}
	for _, n := range slices.Sorted(maps.Keys(d)) {
		for bins[len(bins)-1].To < n {
			from := bins[len(bins)-1].To + 1
			bins = append(bins, Bin{From: from, To: roundUp(from)})
		}
		bins[len(bins)-1].Users += d[n]
	}
	return bins
}

// roundUp returns the first number from n on that a person would write in a limit: 1 to 6, 8, 10, 12, 15, 20, 25, 30...
func roundUp(n int64) int64 {
	for unit := int64(1); ; unit *= 10 {
		for _, tenths := range []int64{10, 12, 15, 20, 25, 30, 40, 50, 60, 80} {
			if round := tenths * unit / 10; round >= n {
				return round
			}
		}
	}
}

// keepTop inserts x into a sorted list, and keeps the first n.
func keepTop[T any](list []T, x T, n int, compare func(a, b T) int) []T {
	i, _ := slices.BinarySearchFunc(list, x, compare)
	if i >= n {
		return list
	}
	list = slices.Insert(list, i, x)
	return list[:min(len(list), n)]
}
