package clustertest

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// A partition outlasts grace and reaches into a one-minute window. Neither side exceeds the limit. After the heal, the
// use of both sides counts until the window ends.
func TestBothSidesOfAPartitionCountInTheWindow(t *testing.T) {
	t.Parallel()
	limit := jatah.Limit{Name: "api", Algorithm: jatah.FixedWindow, Rate: jatah.Per(10, time.Minute)}
	inCluster(t, 1, limit, 1, func(cc *checkedCluster) {
		key := cc.keys[0]
		begin := cc.begin.Add(time.Minute)
		at := func(s int) { time.Sleep(time.Until(begin.Add(time.Duration(s) * time.Second))) }
		at(-10) // grace is over when the window begins
		cc.tune = func(c *jatah.Config) { c.Grace = 5 * time.Second }
		cc.start(3)
		left, right := cc.hosts[:2], cc.hosts[2]
		cc.net.Partition([]string{left[0].addr, left[1].addr}, []string{right.addr})
		at(10)
		a, c := left[0].takes(key, 12), right.takes(key, 12)
		at(15)
		a, c = a+left[1].takes(key, 12), c+right.takes(key, 12)
		if a != 10 || c != 10 {
			t.Errorf("%d and %d pass, want 10 on each side", a, c)
		}
		at(20)
		cc.net.Heal()
		cc.together(15*time.Second, 3)
		at(40)
		for _, h := range cc.hosts {
			d := h.take(key, 1)
			wantDenied(t, "a take at "+h.name, d, 0)
			expect.InRange(t, "RetryAfter at "+h.name, d.RetryAfter, ms(19_800), ms(20_200))
		}
		at(61)
		n := int64(0)
		for range 20 { // unused escrow is called back within a few ticks
			n += left[0].takes(key, 1) + right.takes(key, 1)
			time.Sleep(100 * time.Millisecond)
		}
		if n != 10 {
			t.Errorf("%d pass in the next window, want 10", n)
		}
	})
}

// A bubble's clock begins at 2000-01-01T00:00:00Z.
func TestADayIsThatOfItsTimeZone(t *testing.T) {
	inAlone(t, func(node *jatah.Node) {
		for zone, turn := range map[string]time.Duration{"": 24 * time.Hour, "UTC": 24 * time.Hour,
			"Europe/Berlin": 23 * time.Hour, "Asia/Kolkata": 18*time.Hour + 30*time.Minute,
			"America/New_York": 5 * time.Hour} {
			api := mustLimit(t, node, jatah.Limit{Name: "in/" + zone, Algorithm: jatah.FixedWindow,
				Rate: jatah.PerDay(5), Calendar: "day", Timezone: zone})
			expect.Equal(t, zone+": passed", drain(api, "u"), 5)
			expect.Has(t, zone+": the sixth take", api.Take(t.Context(), "u", 1),
				expect.Values{"Err": nil, "RetryAfter": turn, "ResetAfter": turn})
		}
	})
}
