package inspect

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/testkit/facts"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

func perMinute(count, burst int64) spec.Spec {
	return spec.Spec{Name: "api", Rate: bucket.Per(count, time.Minute), Burst: burst}
}

// withRule returns a limit whose smallest count is 10.
func withRule(algorithm string, more ...bucket.Rate) spec.Spec {
	rates := append([]bucket.Rate{bucket.Per(10, time.Minute)}, more...)
	return spec.Spec{Name: "api", Algorithm: algorithm, Rates: rates}
}

func burstFindings(nodes int, waited map[string]uint64, specs ...spec.Spec) []Finding {
	w := review{info: Info{K: nodes}, specs: specs, waited: waited}
	w.checkBursts()
	return ordered(w.out)
}

func TestASmallBurstIsANoteWithNumbers(t *testing.T) {
	strict := perMinute(5, 5)
	strict.Mode = spec.Strict
	careful := perMinute(5, 5)
	careful.Fallback = spec.FallbackWait
	overshoots := perMinute(100, 10)
	overshoots.Overshoot = 0.25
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
		{"one too few", 10, perMinute(100, 17), "api ... 17 ... 10 nodes"},
		{"both help", 30, perMinute(100, 50), "burst to 58. ... overshoot to 0.08: ... by 4 tokens"},
		{"logins", 10, perMinute(5, 5), "burst to 18. ... No overshoot"},
		{"slow refill", 10, perMinute(1, 8), "Set overshoot to 0.63: ... by 5"},
		{"nothing helps", 10, perMinute(1, 2), "burst of 18 ... refills"},
		{"has overshoot", 10, overshoots, "burst to 12. ... overshoot to 0.4:"},
		{"window", 10, withRule("sliding_window"), "count ... rate to 18."},
		{"leaky bucket", 10, withRule("leaky_bucket"), "burst to 18."},
		{"two rates", 10, withRule("token_bucket", bucket.Per(12, 2*time.Minute)), "burst ... further rate ... 18."},
		{"plan", 10, plans, "plan free ... api ... burst of 10"},
		{"override", 10, override, `override for "ada" ... api ... burst of 10`},
	} {
		if err := c.spec.Validate(); err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		got := burstFindings(c.nodes, nil, c.spec)
		if c.want == "" {
			if len(got) > 0 {
				t.Errorf("%s: %+v", c.name, got)
			}
			continue
		}
		if len(got) != 1 || !got[0].Note || !facts.In(got[0].Problem+" "+got[0].Advice, c.want) {
			t.Errorf("%s: %+v; want a note with %q", c.name, got, c.want)
		}
	}
}

// The advice agrees with the formula of docs/reference/configuration.md#allowance.
func TestTheAdvisedSettingsAreTheLeastThatHelp(t *testing.T) {
	for nodes := 2; nodes <= scale.Pick(12, 40); nodes++ {
		others := int64(nodes - 1)
		for b := int64(1); b < 2*others; b++ {
			s := perMinute(100, b)
			if burst, helps := leastBurst(s, nodes); !helps || burst != 2*others {
				t.Fatalf("%d nodes, burst %d: advised is a burst of %d (%v)", nodes, b, burst, helps)
			}
			missing := others - b/2
			overshoot, helps := leastOvershoot(s, nodes)
			excess := int64(overshoot * float64(b))
			if helps != (missing <= b) {
				t.Fatalf("%d nodes, burst %d: overshoot helps: %v", nodes, b, helps)
			}
			if helps && excess != missing {
				t.Fatalf("%d nodes, burst %d: overshoot %v adds %d, want %d", nodes, b, overshoot, excess, missing)
			}
		}
	}
}

func TestOfManySmallBurstsThoseThatWaitMostAreListed(t *testing.T) {
	specs := make([]spec.Spec, 5000)
	for i := range specs {
		specs[i] = perMinute(5, 5)
		specs[i].Name = fmt.Sprint("l", i)
	}
	got := burstFindings(10, map[string]uint64{"l4321": 7}, specs...)
	if len(got) != maxFindings {
		t.Fatalf("%d findings", len(got))
	}
	first, last := got[0].Problem, got[maxFindings-1].Problem
	if !strings.Contains(first, "l4321") || !strings.HasPrefix(last, "4991 more") {
		t.Errorf("the first is %q, and the last is %q", first, last)
	}
}
