package clustertest

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
	_ "time/tzdata" // calendars are tested in real zones

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// These tests use one node without a network. A bubble's clock begins at 2000-01-01T00:00:00Z, which is the start of
// every calendar window but the week.

// inAlone runs f in virtual time, with a node that is alone.
func inAlone(t *testing.T, f func(node *jatah.Node)) {
	t.Helper()
	inAloneFor(t, 0, f)
}

// inAloneFor is inAlone with another time between ticks, for tests of months.
func inAloneFor(t *testing.T, tick time.Duration, f func(node *jatah.Node)) {
	t.Helper()
	inAloneWith(t, jatah.Config{SyncInterval: tick}, f)
}

// inAloneWith is inAlone with other settings.
func inAloneWith(t *testing.T, cfg jatah.Config, f func(node *jatah.Node)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		node := testnode.Start(t, cfg)
		f(node)
	})
}

func mustLimit(t *testing.T, node *jatah.Node, l jatah.Limit) *jatah.Limiter {
	t.Helper()
	if l.Name == "" {
		l.Name = "api"
	}
	return testnode.Limit(t, node, l)
}

// sleepUntil sleeps until the given time after the start of the bubble.
func sleepUntil(after time.Duration) {
	time.Sleep(time.Until(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC).Add(after)))
}

// passes takes one token n times and returns how many passed, and the last answer.
func passes(t *testing.T, api *jatah.Limiter, n int) (ok int, last jatah.Decision) {
	t.Helper()
	for range n {
		if last = api.Take(t.Context(), "u", 1); last.Err != nil {
			t.Fatal(last.Err)
		}
		if last.OK {
			ok++
		}
	}
	return ok, last
}

func TestADayIsThatOfItsTimeZone(t *testing.T) {
	inAlone(t, func(node *jatah.Node) {
		for zone, turn := range map[string]time.Duration{"": 24 * time.Hour, "UTC": 24 * time.Hour,
			"Europe/Berlin": 23 * time.Hour, "Asia/Kolkata": 18*time.Hour + 30*time.Minute,
			"America/New_York": 5 * time.Hour} {
			api := mustLimit(t, node, jatah.Limit{Name: "in/" + zone, Algorithm: jatah.FixedWindow,
				Rate: jatah.PerDay(5), Calendar: "day", Timezone: zone})
			if ok, d := passes(t, api, 6); ok != 5 || d.RetryAfter != turn || d.ResetAfter != turn {
				t.Errorf("%q: %d pass, then %+v; want the day to end after %v", zone, ok, d, turn)
			}
		}
	})
}

// The queue has five places at 5 a minute. One request starts every 12 seconds, and the seventh is denied at once.
func TestAQueueTellsEachWhenToStart(t *testing.T) {
	inAlone(t, func(node *jatah.Node) {
		api := mustLimit(t, node, jatah.Limit{Algorithm: jatah.LeakyBucket, Rate: jatah.PerMinute(5), Queue: 5})
		var d jatah.Decision
		for i := range 6 {
			d = api.Take(t.Context(), "u", 1)
			if !d.OK || d.Delay != time.Duration(i)*12*time.Second || d.RetryAfter != 0 {
				t.Errorf("request %d: %+v, want it to start after %d s", i, d, 12*i)
			}
		}
		for range 3 {
			if d := api.Take(t.Context(), "u", 1); d.OK || d.Delay != 0 || d.RetryAfter != 12*time.Second ||
				d.Remaining != 0 {
				t.Errorf("the seventh: %+v", d)
			}
		}
		// The last one does not wait after all, and gives the place back.
		if d := internal(api).Settle(t.Context(), receiptOf("u", 1, d), 0, 0); !d.OK || d.Delay != 0 {
			t.Errorf("a place given back: %+v", d)
		}
		if d := api.Take(t.Context(), "u", 1); !d.OK || d.Delay != time.Minute {
			t.Errorf("the one who gets it: %+v", d)
		}
		if l := api.Limit(); l.Mode != jatah.Strict {
			t.Errorf("a queue is in mode %v", l.Mode)
		}
	})
}

// The limit allows ten at once, and twelve an hour. A denial by the second rate costs nothing at the first.
func TestSeveralRatesHoldTogether(t *testing.T) {
	inAloneFor(t, time.Second, func(node *jatah.Node) {
		api := mustLimit(t, node,
			jatah.Limit{Algorithm: jatah.FixedWindow, Rates: []jatah.Rate{jatah.PerSecond(10), jatah.PerHour(12)}})
		if ok, d := passes(t, api, 11); ok != 10 || d.RetryAfter != time.Second || d.Remaining != 0 {
			t.Errorf("at once %d pass, then %+v", ok, d)
		}
		sleepUntil(time.Second)
		if ok, d := passes(t, api, 11); ok != 2 || d.RetryAfter != time.Hour-time.Second {
			t.Errorf("a second later %d pass, then %+v", ok, d)
		}
		sleepUntil(time.Hour)
		if ok, _ := passes(t, api, 11); ok != 10 {
			t.Errorf("in the next hour %d pass", ok)
		}
	})
}

// An idle key gets 8/s for 2 s, then 2/s. Routers call this max-limit 2, burst-limit 8, burst-threshold 1 and
// burst-time 16 s.
func TestABurstLastsUntilItsAverageIsReached(t *testing.T) {
	inAlone(t, func(node *jatah.Node) {
		api := mustLimit(t, node, jatah.Limit{Algorithm: jatah.BurstAverage, Rate: jatah.PerSecond(2),
			BurstRate: jatah.PerSecond(8), BurstThreshold: jatah.PerSecond(1), BurstTime: 16 * time.Second})
		per := make([]int, 6)
		for s := range per {
			for i := range 100 {
				sleepUntil(time.Duration(s)*time.Second + time.Duration(i)*10*time.Millisecond)
				ok, _ := passes(t, api, 1)
				per[s] += ok
			}
		}
		if got, want := fmt.Sprint(per),
			"[8 8 2 2 2 2]"; got != want && got != "[8 9 2 2 2 2]" && got != "[9 8 2 2 2 2]" {
			t.Errorf("%v pass in each second, want about %s", got, want)
		}
	})
}

// The implementations, for the features that only the front ends use.
var internalNode, internal = testnode.Internal, testnode.InternalLimiter

// limiterAt returns the Limiter for a name or an inline definition, or nil.
func limiterAt(n *jatah.Node, limit string) *jatah.Limiter {
	l, _ := internalNode(n).Resolve(limit)
	return (*jatah.Limiter)(l)
}

// with returns l under a per-request quota.
func with(t *testing.T, l *jatah.Limiter, quota jatah.Plan) *jatah.Limiter {
	t.Helper()
	l, err := l.With(quota)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// receiptOf describes a take for Settle.
func receiptOf(key string, cost int64, d jatah.Decision) node.Receipt {
	return node.Receipt{Key: key, Cost: cost, Decision: hybrid.Decision(d)}
}
