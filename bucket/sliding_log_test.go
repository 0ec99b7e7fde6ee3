package bucket

import (
	"slices"
	"testing"
)

func TestLogRemoveDropsExactlyTheGivenRange(t *testing.T) {
	ages := []uint64{9, 9, 9, 7, 4, 4, 2, 0, 0, 0} // one for each token
	logOf := func(ages []uint64) (e events) {
		for _, age := range ages {
			e.push(age, 1)
		}
		return e
	}
	for lo := range len(ages) + 1 {
		for hi := lo; hi <= len(ages)+1; hi++ {
			got := logOf(ages)
			got.remove(int64(lo), int64(hi))
			want := logOf(slices.Concat(ages[:max(0, len(ages)-hi)], ages[len(ages)-lo:]))
			for i := range max(got.len(), want.len()) {
				if got.len() != want.len() || got.age(i) != want.age(i) || got.from(i) != want.from(i) {
					t.Fatalf("from %d to %d: got %v, want %v", lo, hi, got, want)
				}
			}
		}
	}
}
