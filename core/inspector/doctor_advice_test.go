package inspector

import (
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/model"
)

func perMinute(count, burst int64) spec.Spec {
	return spec.Spec{Name: "api", Rate: bucket.Per(count, time.Minute), Burst: burst}
}

// withRule returns a limit whose smallest count is 10.
func withRule(algorithm string, more ...bucket.Rate) spec.Spec {
	rates := append([]bucket.Rate{bucket.Per(10, time.Minute)}, more...)
	return spec.Spec{Name: "api", Algorithm: model.Algorithm(algorithm), Rates: rates}
}

func TestTheAdviceHasTheNumbersOfTheLimit(t *testing.T) {
	inHybrid := perMinute(100, 100)
	inHybrid.Mode = model.Hybrid
	daily := spec.Spec{Name: "api", Rate: bucket.Per(10_000, 24*time.Hour)}
	for _, c := range []struct {
		nodes int
		cost  int64
		spec  spec.Spec
		want  string
	}{
		{30, 1, perMinute(100, 50), "`burst` to 58. Or set `mode: hybrid`. ... by 4 tokens"},
		{10, 1, perMinute(1, 8), "Set `mode: hybrid`. ... by 5"}, // 18 would be a scarce quota
		{10, 1, spec.Spec{Name: "api", Rate: bucket.Per(1000, 24*time.Hour), Burst: 8}, "`burst` to 50. Or set"},
		{10, 1, withRule("sliding_window"), "count ... rate to 18."},
		{10, 1, withRule("leaky_bucket"), "`burst` to 18."},
		{10, 1, withRule("token_bucket", bucket.Per(12, 2*time.Minute)), "burst ... further rate ... 18."},
		{10, 2, withRule("fixed_window"), "rate to 36."},
		{10, 30, inHybrid, "Raise `burst` to 120. ... by 210 tokens"},
		{10, 300, daily, "to 54000. Or set `mode: hybrid`, and raise `burst` to 12000 if costs above 250 are common."},
	} {
		if got := adviseLocal(c.spec, c.nodes, c.cost); !expect.InOrder(got, c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestAnExcessAboveTheBurstIsAProblem(t *testing.T) {
	s := perMinute(100, 20) // at 30 nodes, this is the least burst that covers its excess
	s.Mode = model.Hybrid
	s.Plans = map[string]spec.Quota{"free": {Rate: s.Rate, Burst: 19}}
	const want = "plan free ... 30 nodes ... by 20 tokens ... `burst` to 20,"
	w := review{info: inspect.Info{K: 30}, specs: []spec.Spec{s}}
	w.checkExcess()
	wantFinding(t, "30 nodes", w.out, false, want)
}

func TestWaitsAreSummedOverNodesAndTheAvoidableComeFirst(t *testing.T) {
	w := review{waits: []waitReport{
		{Limit: "strict", Decisions: 9000, Waited: 9000, Cause: hybrid.WaitStrict},
		{Limit: "quiet", Decisions: 99, Waited: 99},
		{Limit: "half", Decisions: 500, Waited: 500}, {Limit: "half", Decisions: 500},
		{Limit: "spread", Decisions: 50, Waited: 40}, {Limit: "spread", Decisions: 60, Waited: 60, Reason: "main"},
		{Limit: "worst", Decisions: 900, Waited: 800},
	}}
	w.checkWaits()
	const want = "worst ... spread ... 100 of its last 110 ... main ... strict"
	if len(w.out) != 3 || !expect.InOrder(fmt.Sprint(w.out), want) {
		t.Errorf("got %+v, want three findings: %q", w.out, want)
	}
}

func TestAnExactLimitHasNoPrice(t *testing.T) {
	expect.Equal(t, "price", describeExcess(perMinute(1000, 1000), 3, 1), "")
}
