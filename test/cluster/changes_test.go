package clustertest

import (
	"context"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// A charge, a refund or a reset at any node counts at all nodes.
func TestRefundChargeAndResetThroughAnyNode(t *testing.T) {
	modes(t, func(t *testing.T, mode jatah.Mode) {
		inBubble(t, 1, slow(100, mode, jatah.FallbackShare), 1, func(b *bubble) {
			b.start(3)
			ctx, key := context.Background(), b.keys[0]
			expect := func(what string, want float64) {
				t.Helper()
				for _, h := range b.hosts {
					st, err := h.life.Load().lim.Peek(ctx, key)
					if got := st.Balance + float64(st.Outstanding); err != nil || got < want-0.01 || got > want+0.01 {
						t.Errorf("%s, asked at %s: %+v, %v, want %v tokens in all", what, h.name, st, err, want)
					}
				}
			}
			for _, h := range b.hosts {
				l := h.life.Load().lim
				if d := l.Charge(ctx, key, 30); !d.OK {
					t.Errorf("charge: %+v", d)
				}
				expect("charged 30", 70)
				if d := l.Refund(ctx, key, 10); !d.OK {
					t.Errorf("refund: %+v", d)
				}
				expect("refunded 10", 80)
				if d := l.Charge(ctx, key, 130); !d.OK {
					t.Errorf("charge: %+v", d)
				}
				expect("in debt", -50)
				for _, o := range b.hosts {
					// Escrow belongs to the key's tokens, and is spent first.
					time.Sleep(6 * time.Second)
					if d := o.take(key, 1); d.OK || d.RetryAfter < 50*24*time.Hour-time.Minute {
						t.Errorf("%s admits a key in debt: %+v", o.name, d)
					}
				}
				if err := l.Reset(ctx, key); err != nil {
					t.Error(err)
				}
				expect("reset", 100)
				if d := l.Refund(ctx, key, 50); !d.OK {
					t.Errorf("refund: %+v", d)
				}
				expect("refunded to a full key", 100)
			}
		})
	})
}

// Usage carries over to a new definition, whether its burst is lower or higher. A new rate applies from the change on.
func TestLimitChangesLiveOnAllNodes(t *testing.T) {
	modes(t, func(t *testing.T, mode jatah.Mode) {
		inBubble(t, 1, slow(100, mode, jatah.FallbackShare), 3, func(b *bubble) {
			b.start(3)
			change := func(rate jatah.Rate, burst int64) {
				b.limit.Rate, b.limit.Burst = rate, burst
				for _, h := range b.hosts {
					if _, err := testnode.Define(h.node(), b.limit); err != nil {
						b.t.Fatal(err)
					}
					time.Sleep(50 * time.Millisecond)
				}
			}
			spend := func(want int64) {
				t.Helper()
				time.Sleep(6 * time.Second) // escrow comes back
				for i, key := range b.keys {
					var got int64
					for j := range b.hosts {
						got += b.hosts[(i+j)%3].takes(key, int(want)+20)
					}
					if got != want {
						t.Errorf("%s: %d admitted, want %d", key, got, want)
					}
				}
			}
			for i, key := range b.keys {
				if got := b.hosts[i].takes(key, 1); got != 1 {
					t.Errorf("%s: denied", key)
				}
			}
			time.Sleep(time.Second) // the owner knows all use
			change(jatah.PerDay(1), 10)
			spend(9)
			change(jatah.PerDay(1), 1000)
			spend(990)
			change(jatah.PerSecond(1000), 1000)
			for i, key := range b.keys { // an idle key would skip this definition
				b.hosts[i].takes(key, 1)
			}
			time.Sleep(2 * time.Second)
			change(jatah.PerDay(1), 1000)
			spend(1000)
		})
	})
}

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
						if err := testnode.WaitDecides(context.Background(), h.node()); err != nil {
							b.t.Fatal(err)
						}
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

// Unused escrow returns to the owner, so an idle cluster holds none.
func TestQuietClusterHoldsNothing(t *testing.T) {
	inBubble(t, 1, jatah.Limit{Name: "api", Rate: jatah.PerSecond(10), Burst: 50}, 20, func(b *bubble) {
		b.start(5)
		b.generate()
		b.offer(100)
		time.Sleep(3 * time.Second)
		b.offer(0)
		time.Sleep(15 * time.Second)
		for _, h := range b.hosts {
			if s := h.node().Inspect().Stats(); s.HotKeys != 0 || s.OwnedKeys != 0 {
				t.Errorf("%s: %d keys are busy, and %d keys are not full", h.name, s.HotKeys, s.OwnedKeys)
			}
		}
	})
}

// A cost of 0 takes nothing, not even escrow.
func TestPeekLeavesNoEscrowBehind(t *testing.T) {
	inBubble(t, 1, jatah.Limit{Name: "api", Rate: jatah.PerSecond(10), Burst: 50}, 1, func(b *bubble) {
		b.start(3)
		for range 2 {
			for _, h := range b.hosts {
				st, err := h.life.Load().lim.Peek(context.Background(), "key-0")
				if err != nil || st.Outstanding != 0 || st.Granted != 0 || st.Remaining != 50 {
					t.Errorf("%s: %+v, %v", h.name, st, err)
				}
			}
			// Now for a key that was used and has come to rest.
			b.hosts[0].take("key-0", 1)
			time.Sleep(15 * time.Second)
		}
	})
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
