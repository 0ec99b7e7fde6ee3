package checker_test

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/testkit/checker"
)

func TestVerdicts(t *testing.T) {
	rule := func(count int64, per time.Duration) *bucket.Meter {
		a, err := bucket.Compile(bucket.Spec{Rates: []bucket.Rate{bucket.Per(count, per)}})
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	var k *checker.Key
	admit := func(cost int64) { k.Send(0, cost); k.Admit(0, cost) }
	deny := func(cost int64, wait time.Duration) { k.Send(0, cost); k.Deny(0, cost, wait, "") }
	type verdict struct {
		served, denied, excused, longWaits int
		overAdmission, utilization         float64
	}
	// Each key begins with 10 tokens and gains one in an hour.
	for _, tc := range []struct {
		name string
		play func()
		want verdict
	}{
		{"the last tokens are denied", func() { admit(5); deny(5, 0) }, verdict{1, 1, 0, 0, 0, 1}},
		{"a true wait", func() { admit(5); deny(6, time.Hour) }, verdict{1, 0, 0, 0, 0, 1}},
		{"a long wait", func() { admit(5); deny(6, 2*time.Hour) }, verdict{1, 0, 0, 1, 0, 1}},
		{"a key stays over its limit", func() { admit(5); deny(6, 0); deny(5, 0) }, verdict{1, 0, 0, 0, 0, 0.5}},
		{"too much", func() { admit(10); admit(5) }, verdict{1, 0, 0, 0, 5, 1.5}},
		{"an excuse", func() { k.Send(0, 10); k.Excuse(10); admit(10) }, verdict{1, 0, 1, 0, 0, 1}},
		{"overtaken", func() { k.Send(0, 6); admit(6); k.Deny(0, 6, 0, "") }, verdict{0, 0, 0, 0, 0, 1}},
	} {
		c := new(checker.Checker)
		k = c.Key("k", rule(10, 10*time.Hour))
		tc.play()
		got := verdict{c.Served, c.FalseDenials, c.Excused, c.LongWaits, c.OverAdmission, c.Utilization()}
		if got != tc.want {
			t.Errorf("%s: %+v, want %+v", tc.name, got, tc.want)
		}
	}
}
