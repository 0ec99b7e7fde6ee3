package workload

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestTheVerdictFindsBrokenPromises(t *testing.T) {
	v := newVerdict(t, []jatah.Limit{{Name: "daily", Rate: jatah.PerDay(10)}})
	decide := func(passed bool, cost int64, keys ...string) {
		var parts []Charge
		for _, k := range keys {
			parts = append(parts, Charge{Limit: "daily", Key: k, Cost: cost})
		}
		sent, _ := v.send(parts)
		v.answer(parts, sent, passed)
	}
	decide(true, 10, "spent")
	decide(false, 1, "spent", "new")
	if v.falseDenials != 0 || v.overAdmission() != 0 {
		t.Errorf("after right decisions: %d false denials, over-admission %v", v.falseDenials, v.overAdmission())
	}
	decide(false, 1, "new")
	decide(true, 1, "spent")
	if v.falseDenials != 1 || v.overAdmission() < 0.9 {
		t.Errorf("after wrong decisions: %d false denials, over-admission %v; want 1 and 1",
			v.falseDenials, v.overAdmission())
	}
}

func TestReadTrace(t *testing.T) {
	file := filepath.Join(t.TempDir(), "trace.txt")
	for text, want := range map[string]trace{
		"5 ada 1\n20 bob 7\n": {{5 * time.Millisecond, "ada", 1}, {25 * time.Millisecond, "bob", 7}},
		"":                    nil,
		"5 ada\n":             nil,
		"5 ada 0\n":           nil,
		"-5 ada 1\n":          nil,
	} {
		os.WriteFile(file, []byte(text), 0o644)
		got, err := readTrace(file)
		expect.Equal(t, text, got, want)
		expect.Equal(t, text+": rejected", err != nil, want == nil)
	}
}

// Otherwise each slice would begin with full buckets, and too few requests would wait.
func TestASliceBeginsWithTheUsageBeforeIt(t *testing.T) {
	got := trace{{0, "ada", 50}, {Span + time.Second, "ada", 1}}.fold(t, api(jatah.PerMinute(60), 0), 1)
	expect.Equal(t, "the warm-up", got.WarmUp[0].Parts, []Charge{{"api", "0/1/ada", 50 - 15}})
	expect.Equal(t, "the second request", got.Measured[1], single(time.Second, "0/1/ada", 1))
}
