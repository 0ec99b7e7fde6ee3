package judge

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

func TestVerdicts(t *testing.T) {
	rule := func(count int64, per time.Duration) *bucket.Rule {
		a, err := bucket.Compile(bucket.Spec{Rates: []bucket.Rate{bucket.Per(count, per)}})
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	var k *Key
	admit := func(cost int64) { k.Send(0, cost); k.Admit(0, cost) }
	refuse := func(cost int64, wait time.Duration) { k.Send(0, cost); k.Refuse(0, cost, wait, "") }
	fast := func() { k.Change(0, rule(10, time.Second), false) }
	type verdict struct {
		served, refused, excused, longWaits int
		excess, utilization                 float64
	}
	// Each key begins with 10 tokens and gains one in an hour.
	for _, c := range []struct {
		name string
		play func()
		want verdict
	}{
		{"the last tokens are refused", func() { admit(5); refuse(5, 0) }, verdict{1, 1, 0, 0, 0, 1}},
		{"a true wait", func() { admit(5); refuse(6, time.Hour) }, verdict{1, 0, 0, 0, 0, 1}},
		{"a long wait", func() { admit(5); refuse(6, 2*time.Hour) }, verdict{1, 0, 0, 1, 0, 1}},
		{"guilt lasts", func() { admit(5); refuse(6, 0); refuse(5, 0) }, verdict{1, 0, 0, 0, 0, 0.5}},
		{"too much", func() { admit(10); admit(5) }, verdict{1, 0, 0, 0, 5, 1.5}},
		{"an excuse", func() { k.Send(0, 10); k.Excuse(10); admit(10) }, verdict{1, 0, 1, 0, 0, 1}},
		{"overtaken", func() { k.Send(0, 6); admit(6); k.Refuse(0, 6, 0, "") }, verdict{0, 0, 0, 0, 0, 1}},
		{"within the lag", func() { fast(); admit(4); refuse(6, 0) }, verdict{1, 0, 0, 0, 0, 0.4}},
		{"beyond the lag", func() { fast(); admit(4); refuse(4, 0) }, verdict{1, 1, 0, 0, 0, 1}},
	} {
		j := &Judge{Lag: 200 * time.Millisecond}
		k = j.Key("k", rule(10, 10*time.Hour))
		c.play()
		if got := (verdict{j.Served, j.Refused, j.Excused, j.LongWaits, j.Excess, j.Utilization()}); got != c.want {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
		}
	}
}
