package inspector

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/spec"
)

func perMinute(count, burst int64) spec.Spec {
	return spec.Spec{Name: "api", Rate: bucket.Per(count, time.Minute), Burst: burst}
}

// withRule returns a limit whose smallest count is 10.
func withRule(algorithm string, more ...bucket.Rate) spec.Spec {
	rates := append([]bucket.Rate{bucket.Per(10, time.Minute)}, more...)
	return spec.Spec{Name: "api", Algorithm: algorithm, Rates: rates}
}

func burstFindings(nodes int, waited map[string]uint64, specs ...spec.Spec) []inspect.Finding {
	w := review{info: inspect.Info{K: nodes}, specs: specs, waited: waited}
	w.checkBursts()
	return ordered(w.out)
}

func TestASmallBurstIsANoteWithNumbers(t *testing.T) {
	strict := perMinute(5, 5)
	strict.Mode = spec.Strict
	careful := perMinute(5, 5)
	careful.Fallback = spec.FallbackWait
	plans, override := perMinute(100, 100), perMinute(100, 100)
	small := spec.Plan{Rate: bucket.Per(10, time.Minute), Burst: 10}
	plans.Plans = map[string]spec.Plan{"free": small, "pro": {Rate: plans.Rate, Burst: 500}}
	override.Overrides = []spec.Override{{Key: "ada", Rate: small.Rate}}
	for _, c := range []struct {
		name  string
		nodes int
		spec  spec.Spec
		want  string // "": nothing is found
	}{
		{"alone", 1, perMinute(1, 1), ""},
		{"just enough", 10, perMinute(100, 18), ""},
		{"strict", 10, strict, ""},
		{"fallback wait", 10, careful, ""},
		{"quota", 10, spec.Spec{Name: "api", Rate: bucket.Per(5, time.Hour), Burst: 5}, ""},
		{"pacing", 10, perMinute(600, 1), ""},
		{"a burst of two", 10, perMinute(600, 2), "api ... burst of 2"},
		{"one too few", 10, perMinute(100, 17), "api ... 17 ... 10 nodes"},
		{"both help", 30, perMinute(100, 50), "burst to 58. ... mode hybrid: ... by 4 tokens"},
		{"logins", 10, perMinute(5, 5), "burst to 18. ... by 7 tokens"},
		{"slow refill", 10, perMinute(1, 8), "Set mode hybrid: ... by 5"},
		{"window", 10, withRule("sliding_window"), "count ... rate to 18."},
		{"leaky bucket", 10, withRule("leaky_bucket"), "burst to 18."},
		{"two rates", 10, withRule("token_bucket", bucket.Per(12, 2*time.Minute)), "burst ... further rate ... 18."},
		{"plan", 10, plans, "plan free ... api ... burst of 10"},
		{"override", 10, override, `override for "ada" ... api ... burst of 10`},
	} {
		if err := c.spec.Validate(); err != nil {
			t.Fatalf("%s is invalid: %v", c.name, err)
		}
		wantFinding(t, c.name, burstFindings(c.nodes, nil, c.spec), true, c.want)
	}
}

func TestAnExcessAboveTheBurstIsAProblem(t *testing.T) {
	s := perMinute(100, 20) // at 30 nodes, this is the least burst that covers its excess
	s.Mode = spec.Hybrid
	s.Plans = map[string]spec.Plan{"free": {Rate: s.Rate, Burst: 19}}
	const want = "plan free ... 30 nodes ... by 20 tokens ... burst to 20,"
	wantFinding(t, "30 nodes", burstFindings(30, nil, s), false, want)
}

func TestOfManySmallBurstsThoseThatWaitMostAreListed(t *testing.T) {
	specs := make([]spec.Spec, 50)
	for i := range specs {
		specs[i] = perMinute(5, 5)
		specs[i].Name = fmt.Sprint("l", i)
	}
	got := burstFindings(10, map[string]uint64{"l43": 7}, specs...)
	if len(got) != maxFindings+1 {
		t.Fatalf("%d findings", len(got))
	}
	first, last := got[0].Problem, got[maxFindings].Problem
	if !strings.Contains(first, "l43") || !strings.Contains(last, "40 more") {
		t.Errorf("the first is %q, and the last is %q", first, last)
	}
}
