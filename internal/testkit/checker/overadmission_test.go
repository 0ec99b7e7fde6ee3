package checker_test

import (
	"testing"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/testkit/checker"
)

func TestOverAdmission(t *testing.T) {
	rule, err := bucket.Parse("1/s,burst=2")
	if err != nil {
		t.Fatal(err)
	}
	const s = 1e9
	at := func(sent, done, cost int64) checker.Admission {
		return checker.Admission{Sent: sent, Done: done, Cost: cost}
	}
	for name, c := range map[string]struct {
		admissions []checker.Admission
		want       float64
	}{
		"within the limit":       {[]checker.Admission{at(s, s, 2), at(2*s, 2*s, 1)}, 0},
		"too early":              {[]checker.Admission{at(s, s, 2), at(s, 1.5*s, 1)}, 0.5},
		"a slow first answer":    {[]checker.Admission{at(s, 2*s, 2), at(2*s, 2*s, 1)}, 0},
		"a slow one overtaken":   {[]checker.Admission{at(s, s, 2), at(s, 3*s, 1), at(2*s, 2*s, 1)}, 0},
		"beyond a debt's bounds": {[]checker.Admission{at(s, s, 100)}, 98},
	} {
		if got := checker.OverAdmission(rule, c.admissions); got != c.want {
			t.Errorf("%s: over-admission %v, want %v", name, got, c.want)
		}
	}
}
