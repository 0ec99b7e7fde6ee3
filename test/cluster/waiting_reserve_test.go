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
)

// onThreePeers runs f in virtual time with the Limiters that three peers have for the first of the limits.
func onThreePeers(t *testing.T, limits []jatah.Limit, f func(t *testing.T, at []*jatah.Limiter)) {
	simulate(t, func(t *testing.T) {
		f(t, testnode.StartFleet(t, 1, 0, 3, limits).Route(limits[0].Name).Limiters)
	})
}

func TestReservePassesABurstThenDelaysThenDenies(t *testing.T) {
	limits := []jatah.Limit{{Name: "api", Rate: jatah.PerSecond(1), Burst: 5}}
	onThreePeers(t, limits, func(t *testing.T, at []*jatah.Limiter) {
		reserve := func(i int) string {
			d := at[i%3].Reserve(t.Context(), "ada", 1, 2500*time.Millisecond)
			expect.Is(t, "error", d.Err, nil)
			if !d.OK {
				return "denied"
			}
			return d.Delay.Round(time.Second).String()
		}
		var got []string
		for i := range 10 {
			got = append(got, reserve(i))
		}
		expect.Equal(t, "delays", got, []string{"0s", "0s", "0s", "0s", "0s", "1s", "2s", "denied", "denied", "denied"})
		time.Sleep(time.Second)
		expect.Equal(t, "a second later, as the denials have cost nothing", reserve(0), "2s")
	})
}

// The longest delay is shorter than a round trip, and must not bound the wait for the owner.
func TestReserveWithAShortDelayDeniesNoQuietKey(t *testing.T) {
	limits := []jatah.Limit{{Name: "api", Rate: jatah.PerSecond(5000), Burst: 1}}
	onThreePeers(t, limits, func(t *testing.T, at []*jatah.Limiter) {
		for i := range 60 {
			time.Sleep(20 * time.Millisecond)
			d := at[i%3].Reserve(t.Context(), fmt.Sprint("user", i%10), 1, time.Microsecond)
			if !d.OK || limittest.IsFallback(d.Source) {
				t.Fatalf("request %d: got %v from %v", i, d, d.Source)
			}
		}
	})
}

func TestReserveWithoutDelayIsAsLocalAsTake(t *testing.T) {
	scale.SkipIfQuick(t)
	for name, limits := range map[string][]jatah.Limit{
		"allowance": {{Name: "api", Rate: jatah.PerSecond(1000)}},
		"grant":     {{Name: "api", Rate: jatah.PerSecond(400), Burst: 8}},
		"parent": {{Name: "api", Rate: jatah.PerSecond(1000), Parent: "all"},
			{Name: "all", Rate: jatah.PerSecond(10_000)}},
	} {
		t.Run(name, func(t *testing.T) {
			onThreePeers(t, limits, func(t *testing.T, at []*jatah.Limiter) {
				waits := func(decide func(*jatah.Limiter) jatah.Decision) int {
					time.Sleep(10 * time.Millisecond)
					calls := testnode.Send(300, 10*time.Millisecond, func(i int) jatah.Decision { return decide(at[i%3]) })
					isHeldUp := func(d testnode.Call) bool { return !d.OK || d.Delay != 0 }
					expect.Equal(t, "calls that are denied or delayed", calls.Count(isHeldUp), 0)
					return calls.Waited()
				}
				takes := waits(func(l *jatah.Limiter) jatah.Decision { return l.Take(t.Context(), "k", 1) })
				time.Sleep(5 * time.Second)
				reserves := waits(func(l *jatah.Limiter) jatah.Decision { return l.Reserve(t.Context(), "k", 1, time.Second) })
				expect.InRange(t, "calls that waited for an owner", reserves, 0, takes+5)
			})
		})
	}
}

var tenASecond = jatah.Limit{Name: "api", Rate: jatah.PerSecond(10), Burst: 20}

// awayFromTheOwner runs f in virtual time with the limit "api" at the second of three peers, and a key of the first.
func awayFromTheOwner(t *testing.T, limit jatah.Limit,
	f func(t *testing.T, c *testnode.Cluster, l *jatah.Limiter, key string)) {
	synctest.Test(t, func(t *testing.T) {
		c := testnode.StartFleet(t, 1, 0, 3, []jatah.Limit{limit})
		f(t, c, c.Limiter(2, "api"), keysOf(c.Node(1), "user", 1)[0])
	})
}

func TestReserveDeniesAFloodLocallyAndGivesItTheRate(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	queue := jatah.Limit{Name: "api", Rate: jatah.PerSecond(10), Algorithm: jatah.LeakyBucket, Queue: 4}
	for atOnce, limit := range map[int]jatah.Limit{25: tenASecond, 5: queue} {
		awayFromTheOwner(t, limit, func(t *testing.T, _ *testnode.Cluster, l *jatah.Limiter, key string) {
			var load testnode.Load
			for began := time.Now(); time.Since(began) < 2*time.Second; time.Sleep(time.Millisecond) {
				load.Do(func() jatah.Decision { return l.Reserve(t.Context(), key, 1, 500*time.Millisecond) })
			}
			calls := load.Flush()
			expect.InRange(t, "calls that asked the owner", calls.From(jatah.SourceOwner), 0, 80)
			expect.InRange(t, "calls that passed", calls.Allowed(), atOnce+18, atOnce+20)
		})
	}
}

func TestACachedDenialDeniesNoCallerWhoWaitsLongEnough(t *testing.T) {
	t.Parallel()
	limit := jatah.Limit{Name: "api", Rate: jatah.PerMinute(6), Burst: 1}
	awayFromTheOwner(t, limit, func(t *testing.T, _ *testnode.Cluster, l *jatah.Limiter, key string) {
		l.Take(t.Context(), key, 1)
		var d jatah.Decision
		for range 5 {
			l.Take(t.Context(), key, 1)
			d = l.Reserve(t.Context(), key, 1, 9*time.Second)
		}
		expect.Has(t, "within 9 s", d, expect.Values{"OK": false, "Source": jatah.SourceLocal})
		expect.Equal(t, "its wait", d.RetryAfter.Round(time.Second), 10*time.Second)
		expect.Equal(t, "the delay within 11 s", l.Reserve(t.Context(), key, 1, 11*time.Second).Delay.Round(time.Second),
			10*time.Second)
		limittest.WantOK(t, "without a bound", l.Reserve(t.Context(), key, 1, jatah.Never))
	})
}

// The delay that has denied the booking is not the time until the queue has room.
func TestAnImpatientCallerDoesNotLengthenTheWaitOfAQueue(t *testing.T) {
	t.Parallel()
	limit := jatah.Limit{Name: "api", Rate: jatah.PerSecond(1), Algorithm: jatah.LeakyBucket, Queue: 4}
	awayFromTheOwner(t, limit, func(t *testing.T, _ *testnode.Cluster, l *jatah.Limiter, key string) {
		l.Take(t.Context(), key, 4)
		for range 3 {
			expect.Equal(t, "allowed within 1 s", l.Reserve(t.Context(), key, 1, time.Second).OK, false)
		}
		time.Sleep(1100 * time.Millisecond)
		limittest.WantOK(t, "a take that fits", l.Take(t.Context(), key, 2))
	})
}

func TestARefundEndsTheCachedDenialOfReserve(t *testing.T) {
	t.Parallel()
	limit := jatah.Limit{Name: "api", Rate: jatah.PerHour(1), Burst: 1}
	awayFromTheOwner(t, limit, func(t *testing.T, c *testnode.Cluster, l *jatah.Limiter, key string) {
		for range 5 {
			l.Reserve(t.Context(), key, 1, time.Second)
		}
		time.Sleep(2 * time.Second)
		c.Limiter(3, "api").Refund(t.Context(), key, 1)
		limittest.WantOK(t, "after a refund at another node", l.Reserve(t.Context(), key, 1, time.Second))
	})
}

func TestReserveServesAUserWithinTheLimitAtAnIsolatedNode(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	awayFromTheOwner(t, tenASecond, func(t *testing.T, c *testnode.Cluster, l *jatah.Limiter, key string) {
		c.Isolate(2)
		defer c.Net.Heal()
		time.Sleep(5 * time.Second)
		for i := range 50 {
			limittest.WantOK(t, fmt.Sprint("request ", i), l.Reserve(t.Context(), key, 1, 500*time.Millisecond))
			time.Sleep(125 * time.Millisecond)
		}
	})
}
