package bench

import (
	"slices"
	"testing"

	"github.com/jatah-io/jatah/bench/internal/measure"
)

func TestOneWrongResultFailsABenchmark(t *testing.T) {
	got := testing.Benchmark(func(b *testing.B) { measure.Run(b, 2, func(i int) bool { return i != b.N-1 }) })
	if got.N != 0 {
		t.Errorf("got the result %v, want a failure", got)
	}
}

func TestRunCallsEachOperationOnce(t *testing.T) {
	calls := make([]int, 10_007)
	measure.Run(&testing.B{N: len(calls)}, 2, func(i int) bool { calls[i]++; return true })
	if least, most := slices.Min(calls), slices.Max(calls); least != 1 || most != 1 {
		t.Errorf("operations ran %d to %d times", least, most)
	}
}
