package costs

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/internal/testkit/scale"
)

func TestTheTreeFindsTheSameTemplatesAsALinearSearch(t *testing.T) {
	scale.Seeds(t, 20, func(t *testing.T, seed uint64) {
		rng := rand.New(rand.NewPCG(seed, 0))
		path := func(elements ...string) (p string) {
			for range 1 + rng.IntN(4) {
				p += "/" + elements[rng.IntN(len(elements))]
			}
			return p
		}
		patterns := map[string]int64{}
		for i := range 1 + rng.Int64N(60) {
			patterns[path("a", "b", "", "{}", "{:}", "a{}", "{}.b")+[]string{"", "", "*", "/*"}[rng.IntN(4)]] = i
		}
		var all []template
		for written, cost := range patterns {
			if t := newTemplate(written, cost); strings.Contains(t.pattern, parameter) {
				all = append(all, t)
			}
		}
		x := indexOf(patterns)
		byCost := func(a, b template) int { return int(a.cost - b.cost) }
		slices.SortFunc(all, byCost)
		for range 300 {
			p := path("a", "b", "", "ab", "a.b", "*", "{}")[rng.IntN(8)/7:]
			want := slices.DeleteFunc(slices.Clone(all), func(t template) bool { return !t.matches(p) })
			got := x.matching(nil, p)
			if slices.SortFunc(got, byCost); !slices.Equal(got, want) {
				t.Fatalf("%q matches %v, want %v", p, got, want)
			}
		}
	})
}
