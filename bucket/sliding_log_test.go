package bucket

import (
	"fmt"
	"slices"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestLogRemoveDropsExactlyTheGivenRange(t *testing.T) {
	ages := []uint64{9, 9, 9, 7, 4, 4, 2, 0, 0, 0} // one for each token
	logOf := func(ages []uint64) (e events) {
		for _, age := range ages {
			e.push(age, 1)
		}
		return e
	}
	entries := func(e events) (all []string) {
		for i := range e.len() {
			all = append(all, fmt.Sprint(e.from(i), " since age ", e.age(i)))
		}
		return all
	}
	for lo := range len(ages) + 1 {
		for hi := lo; hi <= len(ages)+1; hi++ {
			got := logOf(ages)
			got.remove(int64(lo), int64(hi))
			want := logOf(slices.Concat(ages[:max(0, len(ages)-hi)], ages[len(ages)-lo:]))
			expect.Equal(t, fmt.Sprintf("remove(%d, %d)", lo, hi), entries(got), entries(want))
		}
	}
}
