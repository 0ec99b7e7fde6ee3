package cluster_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/internal/testkit/wallclock"
)

const oneDay = 24 * time.Hour

// skewedPeers is a cluster whose peers each have a wall clock of their own.
type skewedPeers struct {
	*testnode.Cluster
	limits []jatah.Limit
}

type skewedPeer struct {
	*jatah.Node
	host int
	step func(time.Duration) // moves the peer's wall clock
}

// withSkewedPeers runs a story that begins at a time of day, in UTC.
func withSkewedPeers(t *testing.T, at time.Duration, limits []jatah.Limit, story func(*testing.T, *skewedPeers)) {
	scale.SkipIfSmall(t)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(at)
		c := &skewedPeers{testnode.NewCluster(t, scale.FirstSeed()), limits}
		c.SetDelay(250*time.Microsecond, 500*time.Microsecond)
		story(t, c)
	})
}

// start starts a peer whose clock is ahead by some time. It joins the peer that was started last.
func (c *skewedPeers) start(ahead time.Duration) skewedPeer {
	step := wallclock.Replace(c.T)
	step(ahead)
	cfg, host := testnode.Config{Limits: c.limits}, c.NewHosts(1)[0]
	if host > 1 {
		cfg.Join = testnode.AddrsOf(host - 1)
	}
	p := skewedPeer{c.Start(host, cfg), host, step}
	time.Sleep(time.Second)
	return p
}

// replace moves all keys from the only peer to a new one.
func (c *skewedPeers) replace(old skewedPeer, ahead time.Duration) (next skewedPeer) {
	c.Deploy(testnode.Rollout{Old: []int{old.host}, Start: func([]int) { next = c.start(ahead) }, Pause: time.Second})
	return next
}

// tenOfEachAlgorithm returns limits that allow 10 requests, and refill less than one in a minute.
func tenOfEachAlgorithm() []jatah.Limit {
	hourly := jatah.PerHour(10)
	return []jatah.Limit{
		{Name: "bucket", Rate: hourly},
		{Name: "fixed", Rate: hourly, Algorithm: jatah.FixedWindow},
		{Name: "sliding", Rate: hourly, Algorithm: jatah.SlidingWindow},
		{Name: "anchored", Rate: hourly, Algorithm: jatah.AnchoredWindow},
		{Name: "log", Rate: hourly, Algorithm: jatah.SlidingLog},
		{Name: "average", Rate: hourly, Algorithm: jatah.BurstAverage, Burst: 10,
			BurstRate: jatah.PerHour(20), BurstThreshold: jatah.PerHour(5), BurstTime: time.Hour},
		{Name: "day", Rate: jatah.PerDay(10), Algorithm: jatah.FixedWindow, Calendar: jatah.CalendarDay},
		{Name: "day-in-kolkata", Rate: jatah.PerDay(10), Algorithm: jatah.FixedWindow, Calendar: jatah.CalendarDay,
			Timezone: "Asia/Kolkata"},
		{Name: "month-in-new-york", Rate: limittest.Monthly(10), Algorithm: jatah.FixedWindow,
			Calendar: jatah.CalendarMonth, Timezone: "America/New_York"},
	}
}

// passedByLimit counts the requests of one key that have passed.
type passedByLimit map[string]int

// take makes some requests under each limit.
func (p passedByLimit) take(t *testing.T, n *jatah.Node, limits []jatah.Limit, requests int) {
	for _, l := range limits {
		if n := testnode.RouteTo(t, limittest.Resolve(n, l.Name)).Send("ada", requests, 0).Allowed(); n > 0 {
			p[l.Name] += n
		}
	}
}

func (p passedByLimit) wantTen(t *testing.T, limits []jatah.Limit) {
	t.Helper()
	for _, l := range limits {
		expect.Equal(t, "passed under "+l.Name, p[l.Name], 10)
	}
}

// The stories begin ten minutes after noon, on the 10th of a month. So much of each window is left then that no shift
// by clockOffsets ends it.
const earlyInEachWindow = 9*oneDay + 12*time.Hour + 10*time.Minute

var clockOffsets = []time.Duration{-40 * oneDay, -25 * time.Minute, 2*time.Hour + 10*time.Minute, oneDay, 40 * oneDay}

func TestAKeyKeepsItsUsageAtANodeWithAnotherClock(t *testing.T) {
	limits := tenOfEachAlgorithm()
	for _, ahead := range clockOffsets {
		for _, how := range []string{"handoff", "crash"} {
			t.Run(fmt.Sprint(ahead, "/", how), func(t *testing.T) {
				if how == "crash" {
					testnode.NeedUDP(t, "one of two nodes needs proof of the crash")
				}
				withSkewedPeers(t, earlyInEachWindow, limits, func(t *testing.T, c *skewedPeers) {
					first, passed := c.start(0), passedByLimit{}
					passed.take(t, first.Node, limits, 6)
					next := c.start(ahead)
					if how == "crash" {
						c.Crash(first.host)
					} else {
						expect.Is(t, "Close", first.Close(), nil)
					}
					time.Sleep(3 * time.Second)
					passed.take(t, next.Node, limits, 20)
					passed.wantTen(t, limits)
				})
			})
		}
	}
}

// The key moves ten times within a minute, between right clocks and wrong ones, and asks for 4 tokens at each node.
func TestMovesBetweenClocksDoNotAddUp(t *testing.T) {
	limits := tenOfEachAlgorithm()
	for _, ahead := range clockOffsets {
		t.Run(ahead.String(), func(t *testing.T) {
			withSkewedPeers(t, earlyInEachWindow, limits, func(t *testing.T, c *skewedPeers) {
				p, passed := c.start(0), passedByLimit{}
				passed.take(t, p.Node, limits, 4)
				for range 5 {
					for _, offset := range []time.Duration{ahead, 0} {
						p = c.replace(p, offset)
						passed.take(t, p.Node, limits, 4)
					}
				}
				passed.wantTen(t, limits)
			})
		})
	}
}

// The window ends 20 seconds later at the new owner. The key's record must not expire at the former end, or the key
// would get a whole quota for those 20 seconds.
func TestAWindowEndsByTheClockOfItsNewOwner(t *testing.T) {
	limits := []jatah.Limit{{Name: "api", Rate: jatah.PerMinute(10), Algorithm: jatah.FixedWindow}}
	withSkewedPeers(t, earlyInEachWindow, limits, func(t *testing.T, c *skewedPeers) {
		formerEnd := time.Now().Add(time.Minute)
		first := c.start(0)
		expect.Equal(t, "at first", limittest.Drain(limittest.Resolve(first.Node, "api"), "ada"), 10)
		l := limittest.Resolve(c.replace(first, 25*time.Minute-20*time.Second).Node, "api")
		time.Sleep(time.Until(formerEnd.Add(19 * time.Second)))
		expect.Equal(t, "just before the new end", limittest.Drain(l, "ada"), 0)
		time.Sleep(2 * time.Second)
		expect.Equal(t, "just after it", limittest.Drain(l, "ada"), 10)
	})
}

// An isolated node admits requests from its share, and reports them when it reaches the owners again.
//
// The windows begin by the isolated node's clock here. A clock that is 25 minutes behind would still be in the previous
// hour, whose usage rightly expires at the owner. So that clock is 55 minutes behind, with most of its hour left.
func TestABacklogCountsAtAnOwnerWithAnotherClock(t *testing.T) {
	limits := tenOfEachAlgorithm()
	for _, ahead := range []time.Duration{-40 * oneDay, -55 * time.Minute, 2*time.Hour + 10*time.Minute, 40 * oneDay} {
		t.Run(ahead.String(), func(t *testing.T) {
			withSkewedPeers(t, earlyInEachWindow, limits, func(t *testing.T, c *skewedPeers) {
				first, _, isolated := c.start(0), c.start(0), c.start(ahead)
				time.Sleep(3 * time.Second)
				c.Isolate(isolated.host)
				time.Sleep(3 * time.Second)
				passed := passedByLimit{}
				passed.take(t, isolated.Node, limits, 2)
				expect.Equal(t, "limits under which the fallback admitted requests", len(passed), len(limits))
				c.Net.Heal()
				time.Sleep(15 * time.Second)
				passed.take(t, first.Node, limits, 20)
				passed.wantTen(t, limits)
			})
		})
	}
}

// The machine's date is a day too early after a restart, ten minutes before midnight.
func TestADailyQuotaReturnsAtMidnightThoughTheDateIsWrong(t *testing.T) {
	dir := t.TempDir()
	daily := jatah.Limit{Name: "day", Rate: jatah.PerDay(10), Algorithm: jatah.FixedWindow, Calendar: jatah.CalendarDay}
	run := func(at time.Duration, story func(*testing.T, *jatah.Limiter)) {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(at)
			n := testnode.Start(t, testnode.Config{Node: "n1", StateDir: dir}, daily)
			story(t, limittest.Resolve(n, daily.Name))
			expect.Is(t, "Close", n.Close(), nil)
		})
	}
	run(3*oneDay-10*time.Minute, func(t *testing.T, l *jatah.Limiter) {
		expect.Equal(t, "before the restart", limittest.Drain(l, "ada"), 10)
	})
	run(2*oneDay-10*time.Minute, func(t *testing.T, l *jatah.Limiter) {
		if d := l.Take(t.Context(), "ada", 1); d.OK || d.RetryAfter > 10*time.Minute {
			t.Errorf("allowed is %v and the wait %v, want a denial for 10 minutes", d.OK, d.RetryAfter)
		}
	})
}
