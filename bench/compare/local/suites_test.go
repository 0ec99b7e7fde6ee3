package local

import (
	"fmt"
	"strings"
	"testing"

	"github.com/jatah-io/jatah/bench/compare/report"
)

const goodRun = `
BenchmarkTake/lib=jatah/keys=1/result=allowed/goroutines=1-2  9  20 cpu-ns/op  0.001 mean-allocs/op
BenchmarkTake/lib=jatah/keys=1/result=denied/goroutines=1-2  9  0.002 mean-allocs/op
BenchmarkTake/lib=jatah/keys=10000/result=allowed/goroutines=1-2  9  30 cpu-ns/op  0.2 mean-allocs/op
BenchmarkTake/lib=jatah_fixed_window/keys=1/result=allowed/goroutines=1-2  9  0 mean-allocs/op
BenchmarkTake/lib=jatah_fixed_window/keys=1/result=denied/goroutines=1-2  9  0 mean-allocs/op
BenchmarkTake/lib=jatah_sliding_window/keys=1/result=allowed/goroutines=1-2  9  0 mean-allocs/op
BenchmarkTake/lib=jatah_sliding_window/keys=1/result=denied/goroutines=1-2  9  0 mean-allocs/op
BenchmarkTake/lib=x_time_rate/keys=1/result=allowed/goroutines=1-2  9  90 cpu-ns/op
`

func TestCheckFindsOnlyWhatIsFarOff(t *testing.T) {
	for _, c := range []struct{ name, from, to, want string }{
		{"all is well", "", "", "[]"},
		{"one processor", "-2", "", "[]"},
		{"noise", "20 cpu", "155 cpu", "[]"},
		{"an allocation", "0.001", "0.5", "allowed/goroutines=1: jatah allocates 0.500"},
		{"an allocation for denials", "0.002", "2", "denied/goroutines=1: jatah allocates 2.000"},
		{"far slower than a peer", "90 cpu", "9 cpu", "jatah takes 20.0 ns, x/time/rate 9.0"},
		{"not measured", "20 cpu-ns/op", "", "jatah was not measured"},
		{"allocations not measured", "0.002 mean-allocs/op", "", "jatah allocates NaN"},
	} {
		var set report.Set
		b := benchmark{name: "BenchmarkTake", peers: Peers()}
		b.parse(strings.ReplaceAll(goodRun, c.from, c.to), func(s report.Sample) { set = append(set, s) })
		if got := checkTake(set); len(got) > 1 || !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("%s: got %v, want %s", c.name, got, c.want)
		}
	}
}
