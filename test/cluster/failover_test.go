package clustertest

import (
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// underLoad plays faults on n nodes and three spare hosts, and checks both promises. Steady users stay within limits
// with fallback share and wait. Three greedy users ask for three times the limit. A quota starts half used. lost is
// how often an owner loses its keys without a handoff.
func underLoad(t *testing.T, n, lost int, story func(b *bubble)) {
	t.Helper()
	limit := jatah.Limit{Name: "api", Rate: jatah.PerSecond(20)}
	waits := jatah.Limit{Name: "waits", Rate: limit.Rate, Fallback: jatah.FallbackWait}
	inBubble(t, scale.FirstSeed(), limit, 3, func(b *bubble) {
		u := b.users(limit, waits)
		quotas := b.users(jatah.Limit{Name: "quota", Rate: jatah.PerDay(100), Mode: jatah.Strict})
		b.tune = func(c *jatah.Config) {
			u.configure(c)
			quotas.configure(c)
			for _, h := range b.up() {
				c.Join = append(c.Join, h.addr)
			}
		}
		takeHalf := func() {
			for i := range 20 {
				quotas.take(b.up()[i%len(b.up())], quotas.limits[0], fmt.Sprint("u", i), 50)
			}
		}
		b.start(n)
		b.add(3)
		takeHalf()
		u.steady()
		b.generate()
		b.offer(180 * float64(n+3) / float64(n))
		time.Sleep(2 * time.Second)
		story(b)
		time.Sleep(failOver + time.Second)
		takeHalf()
		takeHalf()
		quotas.check(true)
		u.check(true)
		b.checkOverAdmission(float64(lost) * 0.7 * perSecond(limit)) // for a lease and two ticks after the last copy
	})
}

// leased waits until the hosts have leases in a table of their own.
func (b *bubble) leased(limit time.Duration, hosts ...*host) {
	b.t.Helper()
	b.within(limit, fmt.Sprintf("%d members have leases", len(hosts)), func() bool {
		for _, h := range hosts {
			if i := h.node().Inspect().Info(); i.K != len(hosts) || i.Lease == 0 || !i.Ready {
				return false
			}
		}
		return true
	})
}

// eitherRole runs a story with the leader as its victim, and with another member.
func eitherRole(t *testing.T, n int, story func(b *bubble, victim *host)) {
	t.Run("leader", func(t *testing.T) {
		underLoad(t, n, 1, func(b *bubble) { story(b, b.leader()) })
	})
	t.Run("member", func(t *testing.T) {
		underLoad(t, n, 1, func(b *bubble) { story(b, b.others(b.leader())[0]) })
	})
}

func TestEachOfThreeIsReplacedUnderANewName(t *testing.T) {
	t.Parallel()
	ends := map[string]func(*host){"killed": (*host).crash, "dead host": (*host).die}
	for _, name := range scale.Rows(1, "dead host", "killed") {
		t.Run(name, func(t *testing.T) {
			underLoad(t, 3, 3, func(b *bubble) {
				for i, h := range b.hosts[:3] {
					ends[name](h)
					b.leased(time.Second, b.up()...)
					b.hosts[3+i].open()
					b.leased(time.Second, b.up()...)
					time.Sleep(3 * time.Second)
				}
			})
		})
	}
}

func TestOneOfTwoIsKilledAndComesBack(t *testing.T) {
	eitherRole(t, 2, func(b *bubble, victim *host) {
		victim.crash()
		b.leased(time.Second, b.up()...)
		time.Sleep(time.Second)
		victim.open()
		b.leased(time.Second, b.up()...)
	})
}

// The survivor cannot tell a dead host from a partition. It serves half the limit, and all of it after three seconds.
// Forget makes it the owner.
func TestTheHostOfOneOfTwoDies(t *testing.T) {
	eitherRole(t, 2, func(b *bubble, victim *host) {
		left, isLeader := b.others(victim)[0], victim == b.leader()
		victim.die()
		if !isLeader {
			b.leased(time.Second, left)
			return
		}
		for _, want := range []int64{10, 20} {
			time.Sleep(1800 * time.Millisecond)
			if n := left.takes(fmt.Sprint("fresh-", want), 30); n != want || left.node().Inspect().Info().Lease > 0 {
				b.problem("%d of 20 pass, want %d and no lease", n, want)
			}
		}
		b.within(10*time.Second, "Forget works", func() bool {
			return left.node().Forget(b.t.Context(), victim.name) == nil
		})
		b.leased(2*time.Second, left)
	})
}

// A newcomer gets a place on the side of the majority. On the other side it founds no second cluster.
func TestJoinsDuringACut(t *testing.T) {
	t.Parallel()
	eitherRole(t, 3, func(b *bubble, victim *host) {
		lucky, unlucky := b.hosts[3], b.hosts[4]
		majority := append(b.others(victim), lucky)
		b.partition([]*host{victim, unlucky}, majority)
		time.Sleep(time.Second)
		lucky.open()
		b.leased(time.Second, majority...)
		unlucky.open()
		time.Sleep(8 * time.Second)
		if victim.node().Inspect().Info().Lease > 0 || testnode.Decides(unlucky.node()) {
			b.problem("the minority decides: %+v", unlucky.node().Inspect().Info())
		}
		b.heal()
		b.leased(5*time.Second, b.up()...)
	})
}

func TestOneWayAndNonTransitiveCuts(t *testing.T) {
	t.Parallel()
	droppedLinks := map[string]func(b *bubble, victim, second, third *host){
		"deaf":             func(b *bubble, v, x, y *host) { b.dropLink(x, v); b.dropLink(y, v) },
		"mute":             func(b *bubble, v, x, y *host) { b.dropLink(v, x); b.dropLink(v, y) },
		"one way to one":   func(b *bubble, v, x, _ *host) { b.dropLink(v, x) },
		"both ways to one": func(b *bubble, v, _, y *host) { b.dropLink(v, y); b.dropLink(y, v) },
	}
	for _, name := range scale.Rows(1, "deaf", "mute", "one way to one", "both ways to one") {
		t.Run(name, func(t *testing.T) {
			eitherRole(t, 3, func(b *bubble, victim *host) {
				droppedLinks[name](b, victim, b.others(victim)[0], b.others(victim)[1])
				time.Sleep(4 * time.Second)
				leases := 0
				for _, h := range b.up() {
					if h.node().Inspect().Info().Lease > 0 {
						leases++
					}
				}
				if leases < 2 {
					b.problem("%d members have a lease, although two hear each other", leases)
				}
				b.heal()
				b.leased(failOver, b.up()...)
			})
		})
	}
}
