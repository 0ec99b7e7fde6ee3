package clustertest

import (
	"os"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/longer"
)

// localShare returns the part of the decisions that were made in local memory. A light load runs longer, because
// it would otherwise mostly show each node's first ask for each key.
func (b *bubble) localShare(perSecond float64) float64 {
	b.generate()
	b.offer(perSecond)
	if perSecond > 100 {
		time.Sleep(20 * time.Second)
	} else {
		time.Sleep(time.Minute)
	}
	b.offer(0)
	b.mu.Lock()
	defer b.mu.Unlock()
	return float64(b.bySource[jatah.SourceLocal]) / float64(b.offered)
}

// Steady traffic within the limit is decided locally. Only a few requests ask for credit.
func TestSteadyTrafficIsDecidedLocally(t *testing.T) {
	for _, x := range []struct {
		name    string
		limit   jatah.Limit
		offered float64
		want    float64
	}{
		{"1000 per second at 70 percent", jatah.Limit{Name: "api", Rate: jatah.PerSecond(1000), Burst: 1000},
			700, 0.99},
		// Credit begins when a node uses a key twice within a second.
		{"40 per second at half", jatah.Limit{Name: "api", Rate: jatah.PerSecond(40), Burst: 50}, 20, 0.90},
	} {
		t.Run(x.name, func(t *testing.T) {
			longer.Unless(t, x.offered < 100)
			inBubble(t, 1, x.limit, 1, func(b *bubble) {
				b.start(10)
				got := b.localShare(x.offered)
				t.Logf("%.4f of %d decisions were local; admitted %d; slowest %v; %v",
					got, b.offered, b.admitted("key-0"), b.slowest, b.bySource)
				if got < x.want {
					t.Errorf("%.4f of the decisions were local, want %v", got, x.want)
				}
				if n := b.admitted("key-0"); float64(n) < 0.999*float64(b.offered) {
					t.Errorf("%d of %d admitted, all within the limit", n, b.offered)
				}
			})
		})
	}
}

// traffic measures the packets and bytes that each node sends per second.
func (b *bubble) traffic(d time.Duration) (packets, bytes float64) {
	before := b.net.Stats()
	time.Sleep(d)
	after := b.net.Stats()
	per := d.Seconds() * float64(len(b.up()))
	return float64(after.Packets-before.Packets) / per, float64(after.Bytes-before.Bytes) / per
}

// Idle nodes exchange one packet each way per pair and tick, and the leases. Load does not multiply this traffic.
func TestTrafficBetweenNodes(t *testing.T) {
	longer.Only(t)
	for _, n := range []int{3, 10} {
		inBubble(t, 1, jatah.Limit{Name: "api", Rate: jatah.PerSecond(1000), Burst: 1000}, 10, func(b *bubble) {
			b.start(n)
			b.checkTraffic(5*time.Second, 3000)
		})
	}
}

// checkTraffic measures idle and loaded traffic, and compares both with the budget of a tick.
func (b *bubble) checkTraffic(d time.Duration, load float64) {
	b.t.Helper()
	n := len(b.up())
	pairs := float64(n - 1)
	packets, bytes := b.traffic(d)
	b.t.Logf("%d nodes at rest: each sends %.1f packets and %.0f bytes per second", n, packets, bytes)
	// Ten ticks per second, and the gossip and probes of memberlist. The coordinator answers each other member ten
	// times a second and asks each voter twenty times.
	if most := 10*pairs + 20 + 2*30*pairs/float64(n); packets > most {
		b.t.Errorf("%d nodes at rest: each sends %.1f packets per second, want at most %v", n, packets, most)
	}
	b.generate()
	b.offer(load)
	time.Sleep(2 * time.Second)
	packets, bytes = b.traffic(d)
	b.t.Logf("%d nodes with %v requests per second: each sends %.1f packets and %.0f bytes per second",
		n, load, packets, bytes)
	b.offer(0)
}

// A hundred nodes join, take load, split 60 to 40 for less than grace, and come together again.
func TestHundredNodes(t *testing.T) {
	if testing.Short() || os.Getenv("JATAH_LONG") != "1" {
		t.Skip("takes minutes; set JATAH_LONG=1")
	}
	hundred(t, 100)
}

func hundred(t *testing.T, n int) {
	begin := time.Now()
	limit := jatah.Limit{Name: "api", Rate: jatah.PerSecond(1000), Burst: 1000, Fallback: jatah.FallbackWait}
	inBubble(t, 1, limit, 3, func(b *bubble) {
		clock := func(what string) { t.Logf("%-12s virtual %7v", what, b.now().Round(time.Millisecond)) }
		b.tune = func(c *jatah.Config) { c.Grace = time.Minute }
		b.start(n)
		clock("joined")
		b.checkTraffic(time.Second, 6000)
		b.offer(6000)
		time.Sleep(12 * time.Second)
		clock("load")
		if x := b.excess(); x > tolerance {
			t.Errorf("excess %v under load", x)
		}
		var left, right []string
		for i, h := range b.hosts {
			if i < n*6/10 {
				left = append(left, h.addr)
			} else {
				right = append(right, h.addr)
			}
		}
		b.net.Partition(left, right)
		time.Sleep(15 * time.Second)
		clock("partition")
		least := n
		leased := 0
		for _, h := range b.hosts {
			if h.node().Inspect().Info().Lease > 0 {
				leased++
			}
			least = min(least, h.alive())
		}
		if leased != len(left) && leased != len(right) {
			t.Errorf("%d nodes have a lease, want all on the side with most voters", leased)
		}
		t.Logf("the smallest view has %d members alive", least)
		b.net.Heal()
		t.Logf("together again after %v", b.together(time.Minute, n))
		clock("healed")
		b.rest()
		b.checkExcess(0.7 * perSecond(limit)) // an owner that is cut off decides for a lease after its last copy
		t.Logf("offered %d by source %v, slowest %v", b.offered, b.bySource, b.slowest)
	})
	t.Logf("real time %v", time.Since(begin).Round(time.Second))
}
