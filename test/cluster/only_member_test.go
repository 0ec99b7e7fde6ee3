package clustertest

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// decisions adds up a node's counters of a limit.
func decisions(n *jatah.Node, limit string) (sum uint64) {
	for _, l := range n.Inspect().Stats().Limits {
		if l.Name == limit {
			for source := range l.Allowed {
				sum += l.Allowed[source] + l.Denied[source]
			}
		}
	}
	return sum
}

// loneSeed makes hosts that know of the first only, so that this one may be the only member.
func loneSeed(cc *checkedCluster) {
	cc.tune = func(c *jatah.Config) { c.Join = []string{cc.hosts[0].addr} }
}

func (cc *checkedCluster) admittedOfAll() (n int64) {
	for _, k := range cc.keys {
		n += cc.admitted(k)
	}
	return n
}

// During Close, each take is decided or gets ErrClosed. The next process of that name knows all use.
func TestTheOnlyMemberIsClosedWhileTakesGoOn(t *testing.T) {
	const burst, keys = 100_000, 8
	limit := jatah.Limit{Name: "api", Rate: jatah.PerHour(1), Burst: burst}
	stateful(t, limit, 1, func(cc *checkedCluster, _ string) {
		tune := cc.tune
		cc.tune = func(c *jatah.Config) { tune(c); c.Join = []string{cc.hosts[0].addr} }
		cc.start(1)
		h := cc.hosts[0]
		l := h.life.Load()
		var wg sync.WaitGroup
		var used [4][keys]int64
		for g := range used {
			wg.Go(func() {
				for i := 0; ; i++ {
					d := l.lim.Take(context.Background(), fmt.Sprint("k", i%keys), 1)
					if d.Err != nil {
						return
					}
					if d.OK {
						used[g][i%keys]++
					}
					if i%100 == 0 {
						time.Sleep(time.Millisecond)
					}
				}
			})
		}
		time.Sleep(300*time.Millisecond + 1)
		h.leave()
		wg.Wait()
		h.open()
		testnode.WaitReady(cc.t, h.node())
		time.Sleep(3 * time.Second)
		for i := range keys {
			var sum int64
			for g := range used {
				sum += used[g][i]
			}
			d := h.limiter().Take(context.Background(), fmt.Sprint("k", i), 0)
			if sum == 0 || d.Remaining != burst-sum {
				t.Errorf("%d were used of %d, and %d remain", sum, burst, d.Remaining)
			}
		}
	})
}

// Another node joins and leaves a single member under load. The limit holds, used tokens stay used, and free tokens are
// given. Every decision is counted once.
func TestCompanyComesAndGoesWhileTakesGoOn(t *testing.T) {
	for _, fb := range scale.Rows(1, fallbacks...) {
		limit := jatah.Limit{Name: "api", Rate: jatah.PerSecond(50), Burst: 40, Fallback: fb}
		inCluster(t, 1, limit, 20, func(cc *checkedCluster) {
			cc.tune = func(c *jatah.Config) {
				c.Join = []string{cc.hosts[0].addr}
				c.Limits = []jatah.Limit{{Name: "slow", Rate: jatah.PerHour(1), Burst: 100, Fallback: fb}}
			}
			var decided [2]atomic.Uint64
			cc.notable = func(h *host, _ string, d jatah.Decision) {
				if d.Err == nil {
					decided[h.number-1].Add(1)
				}
			}
			checkAtRest := func() {
				cc.offer(0)
				time.Sleep(time.Second)
				for i, h := range cc.up() {
					expect.Equal(t, "decisions counted by "+h.name, decisions(h.node(), "api"), decided[i].Load())
					for used := range int64(50) {
						wantLeft(cc.t, limiterAt(h.node(), "slow"), fmt.Sprint(used), 100-used)
					}
				}
			}
			cc.start(1)
			cc.add(1)
			for used := range 50 {
				for range used {
					limiterAt(cc.hosts[0].node(), "slow").Take(cc.t.Context(), fmt.Sprint(used), 1)
				}
			}
			cc.generate()
			cc.offer(4000)
			time.Sleep(2 * time.Second)
			cc.hosts[1].open()
			cc.together(20*time.Second, 2)
			time.Sleep(2 * time.Second)
			checkAtRest()

			cc.offer(4000)
			cc.hosts[1].leave()
			cc.together(20*time.Second, 1)
			before, seconds := cc.admittedOfAll(), scale.Pick[int64](4, 10)
			time.Sleep(time.Duration(seconds) * time.Second)
			if got, full := cc.admittedOfAll()-before, seconds*50*20; got < full*97/100 {
				t.Errorf("%v: alone again, it admits %d, want about %d", fb, got, full)
			}
			if x := cc.overAdmission(); x > tolerance {
				t.Errorf("%v: over-admission = %v, want 0", fb, x)
			}
			checkAtRest()
		})
	}
}
