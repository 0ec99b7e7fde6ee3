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
	begin := h.b.now()
	if h.leave(); h.b.now()-begin > limit {
		h.b.problem("%s took %v to close, want at most %v", h.name, h.b.now()-begin, limit)
	}
}

// goodbye is the time that Close may take: the handoff, and four rounds of gossip.
const goodbye = 1500 * time.Millisecond

// No owner answers a node that is saying goodbye. That node must not decide by fallback.
func TestLeavingNodeHasNoShareWhileItSaysGoodbye(t *testing.T) {
	modes(t, func(t *testing.T, mode jatah.Mode) {
		inBubble(t, 1, jatah.Limit{Name: "api", Rate: jatah.PerSecond(200), Burst: 10, Mode: mode}, 2, func(b *bubble) {
			b.start(3)
			b.hosts[1].crash() // gossip still knows this process, and it confirms no goodbye
			time.Sleep(500 * time.Millisecond)
			b.boot(b.hosts[1])
			b.together(time.Second, 3)
			b.generate()
			b.offer(1600)
			time.Sleep(time.Second)
			b.hosts[0].leaveWithin(goodbye)
			time.Sleep(time.Second)
			b.calm("a node leaves")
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
			stateful(t, daily, 20, func(b *bubble, _ string) {
				b.start(c.of)
				b.use(30)
				within := goodbye
				if c.leave > 1 {
					within += election
				}
				atOnce(b.hosts[:c.leave], func(h *host) { h.leaveWithin(within) })
				if c.leave == c.of {
					b.startAll(0)
				}
				b.drain(100, 100)
			})
		})
	}
}

// Requests are on their way to owners when a node closes. Each is charged if and only if it passed.
func TestCloseUnderLoadChargesWhatPassed(t *testing.T) {
	inBubble(t, scale.FirstSeed(), slow(10000, jatah.Auto, jatah.FallbackShare), 20, func(b *bubble) {
		b.start(4)
		b.generate()
		for _, h := range b.hosts[:3] {
			b.offer(20000)
			time.AfterFunc(100*time.Millisecond, func() { b.offer(0) })
			time.Sleep(20 * time.Millisecond)
			h.leaveWithin(goodbye)
			time.Sleep(time.Second)
		}
		for _, key := range b.keys {
			if charged := 10000 - b.left(key); charged != b.admitted(key) {
				t.Errorf("%s: %d charged, %d passed", key, charged, b.admitted(key))
			}
		}
	})
}

// A node that has nobody to hand over to does not wait for the deadline of Close.
func TestCloseWithoutATable(t *testing.T) {
	for name, c := range map[string]struct {
		before func(b *bubble)
		within time.Duration
	}{
		"not ready yet":            {func(b *bubble) { b.add(2); b.hosts[0].open(); b.hosts[1].open() }, goodbye},
		"the other is dead":        {func(b *bubble) { b.start(2); b.hosts[0].crash() }, goodbye + time.Second},
		"its host is unresponsive": {func(b *bubble) { b.start(2); b.hosts[0].die() }, goodbye + 3*time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 1, daily, 0, func(b *bubble) {
				c.before(b)
				b.hosts[1].leaveWithin(c.within)
			})
		})
	}
}

// left returns a key's tokens at its owner, plus all escrow.
func (b *bubble) left(key string) int64 {
	b.t.Helper()
	return peek(b.t, b.up()[0].limiter(), key).Remaining
}
