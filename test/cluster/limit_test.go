package clustertest

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func TestLimitsComeBackAsTheyWereDefined(t *testing.T) {
	for _, l := range []jatah.Limit{
		{Name: "bucket", Rate: jatah.PerMinute(100), Burst: 20, Algorithm: jatah.TokenBucket},
		{Name: "rates", Rates: []jatah.Rate{jatah.PerSecond(10), jatah.PerHour(500), jatah.PerDay(5000)},
			Algorithm: jatah.FixedWindow},
		{Name: "day", Rate: jatah.PerDay(10), Algorithm: jatah.FixedWindow, Calendar: "day", Timezone: "Europe/Berlin"},
		{Name: "log", Rate: jatah.PerMinute(100), Algorithm: jatah.SlidingLog, MaxLog: 64},
		{Name: "queue", Rate: jatah.PerSecond(5), Algorithm: jatah.LeakyBucket, Queue: 10, MaxWait: 2 * time.Second,
			Mode: jatah.Strict},
		{Name: "router", Rate: jatah.PerSecond(2), Burst: 4, Algorithm: jatah.BurstAverage,
			BurstRate: jatah.PerSecond(8), BurstThreshold: jatah.PerSecond(1), BurstTime: 16 * time.Second},
		{Name: "plans", Rate: jatah.PerMinute(10), Burst: 10, Algorithm: jatah.TokenBucket,
			Plans: map[string]jatah.Plan{"pro": {Rate: jatah.PerMinute(100), Burst: 50}},
			Overrides: []jatah.Override{{Key: "vip", Plan: "pro"},
				{Prefix: "in:", Rate: jatah.PerSecond(100), Burst: 100}}},
	} {
		node := testnode.Start(t, jatah.Config{})
		h, err := testnode.Define(node, l)
		if err != nil {
			t.Errorf("defining %s: %v", l.Name, err)
			continue
		}
		if got := h.Limit(); !testnode.Equal(got, l) {
			t.Errorf("%s came back as\n%+v, was\n%+v", l.Name, got, l)
		}
		if d := h.Take(t.Context(), "k", 1); !d.OK || d.Err != nil {
			t.Errorf("%s: a first request: %+v", l.Name, d)
		}
	}
}

func TestDefinitionsThatCannotBe(t *testing.T) {
	for want, l := range map[string]jatah.Limit{
		"both given":     {Rate: jatah.PerSecond(1), Rates: []jatah.Rate{jatah.PerSecond(1), jatah.PerHour(9)}},
		"is unknown":     {Rate: jatah.PerSecond(1), Algorithm: "tokens"},
		"does not apply": {Rate: jatah.PerSecond(1), Calendar: "day"},
		"plan name": {Rate: jatah.PerSecond(1),
			Plans: map[string]jatah.Plan{"a b": {Rate: jatah.PerSecond(1)}}},
		`plan "pro"`: {Rate: jatah.PerSecond(1),
			Plans: map[string]jatah.Plan{"pro": {Rate: jatah.PerSecond(1), Burst: -1}}},
		`override ... "pro"`: {Rate: jatah.PerSecond(1), Overrides: []jatah.Override{{Key: "a", Plan: "pro"}}},
		"key ... prefix":     {Rate: jatah.PerSecond(1), Overrides: []jatah.Override{{Key: "a", Prefix: "b"}}},
		"two overrides":      {Rate: jatah.PerSecond(1), Overrides: []jatah.Override{{Key: "a"}, {Key: "a"}}},
	} {
		l.Name = "api"
		expect.ErrorSays(t, "Validate", l.Validate(), jatah.ErrInvalidLimit, want)
	}
}

func TestARateOfZeroHasNoBurst(t *testing.T) {
	never, some := jatah.PerSecond(0), jatah.PerSecond(5)
	for name, l := range map[string]jatah.Limit{
		"limit":        {Rate: never, Burst: 1000},
		"leaky bucket": {Rate: never, Burst: 1000, Algorithm: jatah.LeakyBucket},
		"second rate":  {Rates: []jatah.Rate{some, never}, Burst: 1000},
		"plan":         {Rate: some, Plans: map[string]jatah.Plan{"trial": {Rate: never, Burst: 1000}}},
		"override":     {Rate: some, Overrides: []jatah.Override{{Key: "k", Rate: never, Burst: 1000}}},
	} {
		l.Name = "api"
		expect.ErrorSays(t, name, l.Validate(), jatah.ErrInvalidLimit, "1000/year")
	}
}
