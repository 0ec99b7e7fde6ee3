package bucket

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestEveryAlgorithmIsInTheTable(t *testing.T) {
	want := []string{"token_bucket", "fixed_window", "anchored_window",
		"sliding_window", "sliding_log", "leaky_bucket",
		"burst_average", "concurrency"}
	expect.Equal(t, "Algorithms()", Algorithms(), want)
	a := mustCompile(t, Spec{Rates: []Rate{Per(5, time.Second), Per(3, time.Minute)}})
	expect.Equal(t, "default algorithm", a.Spec().Algorithm, "token_bucket")
	expect.Equal(t, "Limit()", a.Limit(), 3)
	a.Spec().Rates[0] = Rate{}
	if a.DenyAll() || a.Spec().Rates[0].Count != 5 {
		t.Error("an algorithm can be changed from outside")
	}
}

func TestABadDefinitionNamesItsField(t *testing.T) {
	r := []Rate{Per(10, time.Second)}
	burst := Spec{Algorithm: "burst_average", Rates: r, BurstRate: Per(20, time.Second),
		BurstThreshold: Per(5, time.Second), BurstTime: time.Minute}
	change := func(f func(*Spec)) Spec {
		s := burst
		f(&s)
		return s
	}
	for _, c := range []struct {
		spec Spec
		says string
	}{
		{Spec{Algorithm: "tokenbucket", Rates: r}, "sliding_log"},
		{Spec{}, "rate ... missing"},
		{Spec{Rates: []Rate{Per(-1, time.Second)}}, "negative"},
		{Spec{Algorithm: "leaky_bucket", Rates: r, Burst: -1}, "burst"},
		{Spec{Rates: r, Burst: 1 << 51}, "burst"},
		{Spec{Rates: r, Queue: 5}, "queue ... token_bucket"},
		{Spec{Algorithm: "fixed_window", Rates: r, Burst: 5}, "burst ... fixed_window"},
		{Spec{Algorithm: "sliding_window", Rates: r, Calendar: "day"}, "calendar ... sliding_window"},
		{Spec{Algorithm: "fixed_window", Rates: r, Timezone: "Europe/Berlin"}, "timezone ... calendar"},
		{Spec{Algorithm: "fixed_window", Rates: r, Calendar: "fortnight"}, "fortnight"},
		{Spec{Algorithm: "fixed_window", Rates: r, Calendar: "day"}, "calendar day ... per day"},
		{Spec{Algorithm: "fixed_window", Rates: []Rate{Per(10, day)}, Calendar: "day", Timezone: "Europe/Bern"},
			"tzdata"},
		{Spec{Algorithm: "fixed_window", Rates: []Rate{Per(10, day)}, Calendar: "day", Timezone: "Local"}, "Local"},
		{Spec{Algorithm: "fixed_window", Rates: []Rate{Per(10, day)}, Calendar: "day", Timezone: "./UTC"}, "all nodes"},
		{Spec{Algorithm: "fixed_window", Rates: []Rate{Per(1<<51, 30*day)}}, "rate ... window"},
		{Spec{Algorithm: "sliding_log", Rates: r, MaxLog: 1}, "max_log"},
		{Spec{Algorithm: "leaky_bucket", Rates: r, Queue: -1}, "queue"},
		{Spec{Algorithm: "leaky_bucket", Rates: r, MaxWait: -1}, "max_wait"},
		{Spec{Algorithm: "leaky_bucket", Rates: r, Queue: 5, Burst: 5}, "burst ... queue"},
		{Spec{Algorithm: "leaky_bucket", Rates: append(r, r...), Queue: 5}, "one rate"},
		{change(func(s *Spec) { s.Rates = append(r, r...) }), "one rate"},
		{change(func(s *Spec) { s.BurstRate = Rate{} }), "burst_rate"},
		{change(func(s *Spec) { s.BurstThreshold = Rate{} }), "burst_threshold"},
		{change(func(s *Spec) { s.BurstTime = time.Millisecond }), "burst_time"},
		{change(func(s *Spec) { s.BurstRate = Per(10, time.Second) }), "burst_rate 10/s ... rate"},
		{change(func(s *Spec) { s.BurstThreshold = Per(1200, time.Minute) }), "burst_threshold ... burst_rate"},
	} {
		_, err := Compile(c.spec)
		expect.ErrorSays(t, fmt.Sprintf("Compile(%+v)", c.spec), err, errSpec, c.says)
	}
	for _, s := range []Spec{
		burst, {Rates: []Rate{{}}}, {Algorithm: "leaky_bucket", Rates: r, MaxWait: time.Second},
		{Algorithm: "fixed_window", Rates: []Rate{Per(10, week)}, Calendar: "week", Timezone: "America/New_York"},
	} {
		mustCompile(t, s)
	}
}

func TestABurstMustFillWithinACentury(t *testing.T) {
	for burst, want := range map[int64]error{-1: errBurst, 100: nil, 101: errBurst} {
		if _, err := Compile(Spec{Rates: []Rate{Per(1, year)}, Burst: burst}); !errors.Is(err, want) {
			t.Errorf("burst %d: %v, want %v", burst, err, want)
		}
	}
}

func TestRulesShareTheirZone(t *testing.T) {
	first, err := loadZone("Europe/London")
	if again, _ := loadZone("Europe/London"); err != nil || again != first {
		t.Errorf("the zone was loaded twice: %v", err)
	}
}
