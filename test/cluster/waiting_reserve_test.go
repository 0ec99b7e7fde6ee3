package cluster_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/test/kit/expect"
	"github.com/jatah-io/jatah/test/kit/limittest"
	"github.com/jatah-io/jatah/test/kit/testnode"
)

// onThreePeers runs f in virtual time with the Limiters that three peers have for the first of the limits.
func onThreePeers(t *testing.T, limits []jatah.Limit, f func(t *testing.T, at []*jatah.Limiter)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var at []*jatah.Limiter
		for _, n := range testnode.StartFleet(t, 1, 0, 3, limits).Nodes() {
			at = append(at, limittest.Resolve(n, limits[0].Name))
		}
		f(t, at)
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
	for name, limits := range map[string][]jatah.Limit{
		"allowance": {{Name: "api", Rate: jatah.PerSecond(1000)}},
		"grant":     {{Name: "api", Rate: jatah.PerSecond(400), Burst: 8}},
		"parent": {{Name: "api", Rate: jatah.PerSecond(1000), Parent: "all"},
			{Name: "all", Rate: jatah.PerSecond(10_000)}},
	} {
		t.Run(name, func(t *testing.T) {
			onThreePeers(t, limits, func(t *testing.T, at []*jatah.Limiter) {
				waits := func(decide func(*jatah.Limiter) jatah.Decision) (n int) {
					for i := range 300 {
						time.Sleep(10 * time.Millisecond)
						began := time.Now()
						d := decide(at[i%3])
						if !d.OK || d.Delay != 0 {
							t.Fatalf("request %d: got %v", i, d)
						}
						if time.Since(began) > 0 {
							n++
						}
					}
					return n
				}
				takes := waits(func(l *jatah.Limiter) jatah.Decision { return l.Take(t.Context(), "k", 1) })
				time.Sleep(5 * time.Second)
				reserves := waits(func(l *jatah.Limiter) jatah.Decision { return l.Reserve(t.Context(), "k", 1, time.Second) })
				expect.InRange(t, "calls that waited for an owner", reserves, 0, takes+5)
			})
		})
	}
}
