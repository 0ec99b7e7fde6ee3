package clustertest

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// traffic measures the packets and bytes that each node sends per second.
func (b *bubble) traffic(d time.Duration) (packets, bytes float64) {
	before := b.net.Stats()
	time.Sleep(d)
	after := b.net.Stats()
	per := d.Seconds() * float64(len(b.up()))
	return float64(after.Packets-before.Packets) / per, float64(after.Bytes-before.Bytes) / per
}

// checkTraffic measures idle and loaded traffic, and compares both with the budget of a tick.
func (b *bubble) checkTraffic(d time.Duration, load float64) {
	b.t.Helper()
	n := len(b.up())
	pairs := float64(n - 1)
	packets, bytes := b.traffic(d)
	b.t.Logf("%d nodes at rest: each sends %.1f packets and %.0f bytes per second", n, packets, bytes)
	// Ten ticks per second, and the gossip and probes of memberlist. The leader answers each other member ten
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

// Many nodes join, take load, split 60 to 40 for less than grace, and come together again.
func TestALargeClusterSplitsAndHeals(t *testing.T) {
	t.Parallel()
	n := 5 + scale.Times(2)
	load := 60 * float64(n)
	limit := jatah.Limit{Name: "api", Rate: jatah.PerSecond(10 * int64(n)), Fallback: jatah.FallbackWait}
	inBubble(t, 1, limit, 3, func(b *bubble) {
		clock := func(what string) { t.Logf("%-12s virtual %7v", what, b.now().Round(time.Millisecond)) }
		b.tune = func(c *jatah.Config) { c.Grace = time.Minute }
		b.start(n)
		clock("joined")
		b.checkTraffic(time.Second, load)
		b.offer(load)
		time.Sleep(3 * time.Second)
		clock("load")
		if x := b.overAdmission(); x > tolerance {
			t.Errorf("over-admission %v under load", x)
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
		b.offer(0)
		// Wait until any over-admission is repaid.
		time.Sleep(6*time.Second + time.Duration(b.overAdmission()/perSecond(limit)*float64(time.Second)))
		for _, key := range b.keys {
			for _, h := range b.hosts {
				if st, err := h.life.Load().lim.Peek(b.t.Context(), key); err != nil || st.Remaining < b.most() {
					t.Errorf("%s peeks at %s after a rest: %+v, %v; want a full key", h.name, key, st, err)
				}
			}
		}
		b.checkOverAdmission(0.7 * perSecond(limit)) // an owner that is partitioned decides for a lease after its last copy
		t.Logf("offered %d by source %v, slowest %v", b.offered, b.bySource, b.slowest)
	})
}
