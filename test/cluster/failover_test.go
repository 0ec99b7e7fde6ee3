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
func underLoad(t *testing.T, n, lost int, story func(cc *checkedCluster)) {
	t.Helper()
	limit := jatah.Limit{Name: "api", Rate: jatah.PerSecond(20)}
	waits := jatah.Limit{Name: "waits", Rate: limit.Rate, Fallback: jatah.FallbackWait}
	inCluster(t, scale.FirstSeed(), limit, 3, func(cc *checkedCluster) {
		u := cc.users(limit, waits)
		quotas := cc.users(jatah.Limit{Name: "quota", Rate: jatah.PerDay(100), Mode: jatah.Strict})
		cc.tune = func(c *jatah.Config) {
			u.configure(c)
			quotas.configure(c)
			for _, h := range cc.up() {
				c.Join = append(c.Join, h.addr)
			}
		}
		takeHalf := func() {
			for i := range 20 {
				quotas.take(cc.up()[i%len(cc.up())], quotas.limits[0], fmt.Sprint("u", i), 50)
			}
		}
		cc.start(n)
		cc.add(3)
		takeHalf()
		u.steady()
		cc.generate()
		cc.offer(180 * float64(n+3) / float64(n))
		time.Sleep(2 * time.Second)
		story(cc)
		time.Sleep(failOver + time.Second)
		takeHalf()
		takeHalf()
		quotas.check()
		u.check()
		cc.checkOverAdmission(float64(lost) * 0.7 * perSecond(limit)) // for a lease and two ticks after the last copy
	})
}

// leased waits until the hosts have leases in a table of their own.
func (cc *checkedCluster) leased(limit time.Duration, hosts ...*host) {
	cc.t.Helper()
	cc.within(limit, fmt.Sprintf("%d members have leases", len(hosts)), func() bool {
		for _, h := range hosts {
			if i := h.node().Inspect().Info(); i.K != len(hosts) || i.Lease == 0 || !i.Ready {
				return false
			}
		}
		return true
	})
}

// eitherRole runs a story with the leader as its victim, and with another member.
func eitherRole(t *testing.T, n int, story func(cc *checkedCluster, victim *host)) {
	t.Run("leader", func(t *testing.T) {
		underLoad(t, n, 1, func(cc *checkedCluster) { story(cc, cc.leader()) })
	})
	t.Run("member", func(t *testing.T) {
		underLoad(t, n, 1, func(cc *checkedCluster) { story(cc, cc.others(cc.leader())[0]) })
	})
}

func TestEachOfThreeIsReplacedUnderANewName(t *testing.T) {
	t.Parallel()
	ends := map[string]func(*host){"killed": (*host).crash, "dead host": (*host).die}
	for _, name := range scale.Rows(1, "dead host", "killed") {
		t.Run(name, func(t *testing.T) {
			underLoad(t, 3, 3, func(cc *checkedCluster) {
				for i, h := range cc.hosts[:3] {
					ends[name](h)
					cc.leased(time.Second, cc.up()...)
					cc.hosts[3+i].open()
					cc.leased(time.Second, cc.up()...)
					time.Sleep(3 * time.Second)
				}
			})
		})
	}
}

func TestOneOfTwoIsKilledAndComesBack(t *testing.T) {
	eitherRole(t, 2, func(cc *checkedCluster, victim *host) {
		victim.crash()
		cc.leased(time.Second, cc.up()...)
		time.Sleep(time.Second)
		victim.open()
		cc.leased(time.Second, cc.up()...)
	})
}

// The survivor cannot tell a dead host from a partition. It serves half the limit, and all of it after three seconds.
// Forget makes it the owner.
func TestTheHostOfOneOfTwoDies(t *testing.T) {
	eitherRole(t, 2, func(cc *checkedCluster, victim *host) {
		left, isLeader := cc.others(victim)[0], victim == cc.leader()
		victim.die()
		if !isLeader {
			cc.leased(time.Second, left)
			return
		}
		for _, want := range []int64{10, 20} {
			time.Sleep(1800 * time.Millisecond)
			if n := left.takes(fmt.Sprint("fresh-", want), 30); n != want || left.node().Inspect().Info().Lease > 0 {
				cc.problem("%d of 20 pass, want %d and no lease", n, want)
			}
		}
		cc.within(10*time.Second, "Forget works", func() bool {
			return left.node().Forget(cc.t.Context(), victim.name) == nil
		})
		cc.leased(2*time.Second, left)
	})
}

// A newcomer gets a place on the side of the majority. On the other side it founds no second cluster.
func TestJoinsDuringACut(t *testing.T) {
	t.Parallel()
	eitherRole(t, 3, func(cc *checkedCluster, victim *host) {
		lucky, unlucky := cc.hosts[3], cc.hosts[4]
		majority := append(cc.others(victim), lucky)
		cc.partition([]*host{victim, unlucky}, majority)
		time.Sleep(time.Second)
		lucky.open()
		cc.leased(time.Second, majority...)
		unlucky.open()
		time.Sleep(8 * time.Second)
		if victim.node().Inspect().Info().Lease > 0 || testnode.Decides(unlucky.node()) {
			cc.problem("the minority decides: %+v", unlucky.node().Inspect().Info())
		}
		cc.heal()
		cc.leased(5*time.Second, cc.up()...)
	})
}

func TestOneWayAndNonTransitiveCuts(t *testing.T) {
	t.Parallel()
	droppedLinks := map[string]func(cc *checkedCluster, victim, second, third *host){
		"deaf":             func(cc *checkedCluster, v, x, y *host) { cc.dropLink(x, v); cc.dropLink(y, v) },
		"mute":             func(cc *checkedCluster, v, x, y *host) { cc.dropLink(v, x); cc.dropLink(v, y) },
		"one way to one":   func(cc *checkedCluster, v, x, _ *host) { cc.dropLink(v, x) },
		"both ways to one": func(cc *checkedCluster, v, _, y *host) { cc.dropLink(v, y); cc.dropLink(y, v) },
	}
	for _, name := range scale.Rows(1, "deaf", "mute", "one way to one", "both ways to one") {
		t.Run(name, func(t *testing.T) {
			eitherRole(t, 3, func(cc *checkedCluster, victim *host) {
				droppedLinks[name](cc, victim, cc.others(victim)[0], cc.others(victim)[1])
				time.Sleep(4 * time.Second)
				leases := 0
				for _, h := range cc.up() {
					if h.node().Inspect().Info().Lease > 0 {
						leases++
					}
				}
				if leases < 2 {
					cc.problem("%d members have a lease, although two hear each other", leases)
				}
				cc.heal()
				cc.leased(failOver, cc.up()...)
			})
		})
	}
}
