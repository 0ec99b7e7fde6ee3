package clustertest

import (
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// leaveWithin closes the node and checks how long that takes.
func (h *host) leaveWithin(limit time.Duration) {
	begin := h.cc.now()
	if h.leave(); h.cc.now()-begin > limit {
		h.cc.problem("%s took %v to close, want at most %v", h.name, h.cc.now()-begin, limit)
	}
}

// goodbye is the time that Close may take: the handoff, and four rounds of gossip.
const goodbye = 1500 * time.Millisecond

// No owner answers a node that is saying goodbye. That node must not decide by fallback.
func TestLeavingNodeHasNoShareWhileItSaysGoodbye(t *testing.T) {
	modes(t, func(t *testing.T, mode jatah.Mode) {
		limit := jatah.Limit{Name: "api", Rate: jatah.PerSecond(200), Burst: 10, Mode: mode}
		inCluster(t, 1, limit, 2, func(cc *checkedCluster) {
			cc.start(3)
			cc.hosts[1].crash() // gossip still knows this process, and it confirms no goodbye
			time.Sleep(500 * time.Millisecond)
			cc.boot(cc.hosts[1])
			cc.together(time.Second, 3)
			cc.generate()
			cc.offer(1600)
			time.Sleep(time.Second)
			cc.hosts[0].leaveWithin(goodbye)
			time.Sleep(time.Second)
			cc.calm("a node leaves")
		})
	})
}

// Several nodes close at once while they hold escrow. The remaining nodes, or the state files, have every token.
func TestCloseIsQuickAndLosesNothing(t *testing.T) {
	t.Parallel()
	// The leader can end before the others have its last change. Those that leave too then wait for a new one.
	const election = time.Second
	cases := []struct{ leave, of int }{{1, 2}, {2, 3}, {3, 3}, {2, 2}, {4, 5}, {5, 5}}
	for _, c := range scale.Rows(3, cases...) {
		t.Run(fmt.Sprint(c.leave, " of ", c.of), func(t *testing.T) {
			stateful(t, daily, 20, func(cc *checkedCluster, _ string) {
				cc.start(c.of)
				cc.use(30)
				within := goodbye
				if c.leave > 1 {
					within += election
				}
				atOnce(cc.hosts[:c.leave], func(h *host) { h.leaveWithin(within) })
				if c.leave == c.of {
					cc.startAll(0)
				}
				cc.drain(100, 100)
			})
		})
	}
}

// Requests are on their way to owners when a node closes. Each is charged if and only if it passed.
func TestCloseUnderLoadChargesWhatPassed(t *testing.T) {
	inCluster(t, scale.FirstSeed(), slow(10000, jatah.Auto, jatah.FallbackShare), 20, func(cc *checkedCluster) {
		cc.start(4)
		cc.generate()
		for _, h := range cc.hosts[:3] {
			cc.offer(20000)
			time.AfterFunc(100*time.Millisecond, func() { cc.offer(0) })
			time.Sleep(20 * time.Millisecond)
			h.leaveWithin(goodbye)
			time.Sleep(time.Second)
		}
		for _, key := range cc.keys {
			wantLeft(cc.t, cc.up()[0].limiter(), key, 10000-cc.admitted(key))
		}
	})
}

// A node that has nobody to hand over to does not wait for the deadline of Close.
func TestCloseWithoutATable(t *testing.T) {
	// A host that has just vanished is waited for twice: 0.5 s to adopt the history of denials, and 3 s for the goodbye.
	const silence = 3500 * time.Millisecond
	for name, c := range map[string]struct {
		before func(cc *checkedCluster)
		within time.Duration
	}{
		"not ready yet":            {func(cc *checkedCluster) { cc.add(2); cc.hosts[0].open(); cc.hosts[1].open() }, goodbye},
		"the other is dead":        {func(cc *checkedCluster) { cc.start(2); cc.hosts[0].crash() }, goodbye + time.Second},
		"its host is unresponsive": {func(cc *checkedCluster) { cc.start(2); cc.hosts[0].die() }, goodbye + silence},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 1, daily, 0, func(cc *checkedCluster) {
				c.before(cc)
				cc.hosts[1].leaveWithin(c.within)
			})
		})
	}
}
