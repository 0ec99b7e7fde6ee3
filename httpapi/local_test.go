package httpapi

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/core"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

func TestABatchNamesTheLocalRule(t *testing.T) {
	two := jatah.PerSecond(2)
	const plain, deny = `"buckets":[{"burst":2,"per_second":2}]`, `"always":"deny"`
	for _, c := range []struct {
		limit jatah.Limit
		want  string
	}{
		{jatah.Limit{Rate: two, Burst: 10}, `"buckets":[{"burst":10,"per_second":2}]`},
		{jatah.Limit{Rate: two, Mode: jatah.Split}, plain},
		{jatah.Limit{Rate: two, Algorithm: jatah.SlidingWindow}, plain},
		{jatah.Limit{Rate: two, Fallback: jatah.FallbackAllow}, plain},
		{jatah.Limit{Rate: jatah.PerHour(0)}, `"buckets":[{"burst":0,"per_second":1}]`},
		{jatah.Limit{Rates: []jatah.Rate{jatah.PerHour(360), two}},
			`"buckets":[{"burst":2,"per_second":2},{"burst":360,"per_second":0.1}]`},
		{jatah.Limit{Rate: jatah.PerHour(1), Overrides: []jatah.Override{{Key: "k", Rate: two}}},
			plain + `,"override":true`},
		{jatah.Limit{Rate: two, DryRun: true, Fallback: jatah.FallbackDeny}, `"always":"allow"`},
		{jatah.Limit{Rate: two, Fallback: jatah.FallbackShare}, deny},
		{jatah.Limit{Rate: two, Fallback: jatah.FallbackWait}, deny},
		{jatah.Limit{Rate: two, DryRun: true, Parent: "backend"}, deny},
		{jatah.Limit{Rate: two, Parent: "total"}, plain},
	} {
		c.limit.Name = "api"
		a := newAPI(t, Config{}, c.limit, jatah.Limit{Name: "backend", Rate: two, Fallback: jatah.FallbackDeny},
			jatah.Limit{Name: "total", Rate: two})
		a.want(200, "POST /v1/batch", `{"headers":true,"takes":[{"limit":"api","key":"k"}]}`, `"local":{`+c.want+"}")
	}
}

func TestADenialNamesTheEmptyBucket(t *testing.T) {
	scale.SkipIfQuick(t)
	const first, second, third = `}]}`, `}],"empty":1}`, `}],"empty":2}`
	three := []jatah.Rate{jatah.PerDay(100), jatah.PerSecond(10), jatah.PerHour(50)}
	for _, c := range []struct {
		name      string
		algorithm jatah.Algorithm
		rates     []jatah.Rate
		parent    string
		takes     int // of 10 tokens each; the last one is denied
		pause     time.Duration
		want      string
	}{
		{"the second", jatah.TokenBucket, three, "", 2, 0, first},
		{"the hour", jatah.TokenBucket, three, "", 6, time.Second, second},
		{"the day", jatah.TokenBucket, three, "", 12, 15 * time.Minute, third},
		{"the day, under a parent", jatah.TokenBucket, three, "large", 12, 15 * time.Minute, third},
		{"the second, while a parent refills for a day", jatah.TokenBucket, three[1:], "small", 2, 0, first},
		{"a slow rate, with a wait that the short one could cause", jatah.TokenBucket,
			[]jatah.Rate{jatah.PerMinute(10), jatah.Per(30, 6*time.Minute)}, "", 6, time.Minute, second},
		{"a day that is full when the wait ends", jatah.FixedWindow, three, "", 11, 15 * time.Minute, first},
		{"the sliding second", jatah.SlidingWindow, three, "", 2, 0, first},
		{"the log of an hour", jatah.SlidingLog, three, "", 6, time.Second, second},
		{"the log of a day", jatah.SlidingLog, three, "", 11, 15 * time.Minute, third},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := newAPI(t, Config{}, jatah.Limit{Name: "large", Rate: jatah.PerDay(1000)},
					jatah.Limit{Name: "small", Rate: jatah.PerDay(20)},
					jatah.Limit{Name: "api", Algorithm: c.algorithm, Rates: c.rates, Parent: c.parent})
				const take = `{"headers":true,"takes":[{"limit":"api","key":"k","cost":10}]}`
				for range c.takes - 1 {
					a.want(200, "POST /v1/batch", take, `"allowed":true`, first)
					time.Sleep(c.pause)
				}
				a.want(200, "POST /v1/batch", take, `"allowed":false`, c.want)
			})
		})
	}
}

func TestThePauseOfAFloodDoesNotEmptyADailyWindow(t *testing.T) {
	limit := &hybrid.KeyLimit{}
	limit.Algorithm, limit.Rates = "sliding_log", []jatah.Rate{jatah.PerSecond(10), jatah.PerDay(1000)}
	paused := &core.Decision{RetryAfter: 5 * time.Second, ResetAfter: 12 * time.Hour}
	expect.Equal(t, "index", emptyBucket(&limitText{KeyLimit: limit, buckets: localBuckets(limit)}, paused, 1), 0)
}
