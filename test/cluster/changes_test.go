package clustertest

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// Exhausted keys stay exhausted through a rolling restart of the whole cluster under load: only the refill passes.
func TestRollingRestartForgetsNothing(t *testing.T) {
	for _, fb := range scale.Rows(1, fallbacks...) {
		modes(t, func(t *testing.T, mode jatah.Mode) {
			t.Run(fb.String(), func(t *testing.T) {
				limit := jatah.Limit{Name: "api", Rate: jatah.PerHour(100), Burst: 100, Mode: mode, Fallback: fb}
				inBubble(t, 1, limit, 30, func(b *bubble) {
					b.start(3)
					for _, key := range b.keys {
						for _, h := range b.hosts {
							h.takes(key, 150)
						}
						if n := b.admitted(key); n < 100 {
							t.Errorf("%s: %d of 100 admitted", key, n)
						}
					}
					b.generate()
					b.offer(600)
					for _, h := range b.hosts {
						h.leave()
						time.Sleep(500 * time.Millisecond)
						h.open()
						testnode.WaitReady(b.t, h.node())
						time.Sleep(2 * time.Second)
					}
					b.together(10*time.Second, 3)
					time.Sleep(5 * time.Second)
					if x := b.overAdmission(); x > tolerance {
						t.Errorf("over-admission %v", x)
					}
					b.offer(0)
					var debt uint64
					for _, h := range b.hosts {
						debt += h.node().Inspect().Stats().Debt
					}
					t.Logf("offered %d, by source %v, debt %d", b.offered, b.bySource, debt)
				})
			})
		})
	}
}

// An owner counts its own escrow for as long as that escrow can be spent.
func TestOwnersOwnIdleEscrowIsCounted(t *testing.T) {
	for _, idle := range []time.Duration{100 * time.Millisecond, time.Second, 4 * time.Second, 20 * time.Second} {
		limit := jatah.Limit{Name: "api", Rate: jatah.PerSecond(1000), Burst: 1000, Fallback: jatah.FallbackWait}
		inBubble(t, 1, limit, 1, func(b *bubble) {
			b.start(3)
			key := b.keys[0]
			o := b.owner(key)
			o.take(key, 1)
			time.Sleep(idle)
			all := b.others(o)[0].take(key, 1000)
			more := o.take(key, 50)
			if x := b.overAdmission(); x > tolerance {
				t.Errorf("over-admission %v: after %v of quiet %+v elsewhere, and then %+v at the owner", x, idle, all, more)
			}
		})
	}
}

// A denial by a share, at half the rate, ends when the key has an owner again.
func TestDenialEndsWhenTheRateIsWholeAgain(t *testing.T) {
	modes(t, func(t *testing.T, mode jatah.Mode) {
		inBubble(t, 1, jatah.Limit{Name: "api", Rate: jatah.PerMinute(1), Burst: 10, Mode: mode}, 1, func(b *bubble) {
			b.start(2)
			owner := b.leader()
			left, key := b.others(owner)[0], b.keyOf(owner)
			owner.crash()
			if n := left.takes(key, 8); n != 5 {
				t.Errorf("%d of 10 pass without an owner, want half", n)
			}
			time.Sleep(time.Second)
			if n := left.takes(key, 8); n != 5 {
				t.Errorf("%d pass with the new owner, want the other half", n)
			}
		})
	})
}
