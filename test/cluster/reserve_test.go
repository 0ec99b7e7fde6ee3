package clustertest

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// left returns the balance of a key, in tokens. A debt is negative.
func left(t *testing.T, l *jatah.Limiter) float64 {
	t.Helper()
	st, err := l.Peek(t.Context(), "k")
	if err != nil {
		t.Fatal(err)
	}
	return st.Balance
}

// A reservation is settled at the true cost, once.
func TestReservationsAreSettledAtTheTrueCost(t *testing.T) {
	for _, c := range []struct {
		name   string
		settle func(r jatah.Reservation) jatah.Decision
		want   float64
	}{
		{"less than the estimate", func(r jatah.Reservation) jatah.Decision {
			return r.Commit(context.Background(), 10).Decisions[0]
		}, 90},
		{"the estimate", func(r jatah.Reservation) jatah.Decision {
			return r.Commit(context.Background(), 40).Decisions[0]
		}, 60},
		{"more than the estimate", func(r jatah.Reservation) jatah.Decision {
			return r.Commit(context.Background(), 70).Decisions[0]
		}, 30},
		{"more than there is", func(r jatah.Reservation) jatah.Decision {
			return r.Commit(context.Background(), 250).Decisions[0]
		}, -150},
		{"after the context's end", func(r jatah.Reservation) jatah.Decision {
			ctx, cancel := context.WithCancel(context.Background())
			cancel()
			return r.Commit(ctx, 10).Decisions[0]
		}, 90},
	} {
		t.Run(c.name, func(t *testing.T) {
			alone(t, jatah.Limit{Name: "llm", Rate: jatah.PerDay(1), Burst: 100},
				func(t *testing.T, _ *jatah.Node, l *jatah.Limiter) {
					r, d := l.Reserve(t.Context(), "k", 40, 0)
					if r.ID() == "" || !d.OK {
						t.Fatalf("%+v, %+v", r, d)
					}
					if got := left(t, l); got != 60 {
						t.Errorf("%v tokens are left while it is open, want 60", got)
					}
					if s := r.Commit(t.Context(), -1); !errors.Is(s.Err, hybrid.ErrNegativeCost) {
						t.Errorf("a negative cost: %+v", s)
					}
					if d := c.settle(r); !d.OK || d.Err != nil {
						t.Errorf("%+v", d)
					}
					for range 2 {
						if s := r.Commit(t.Context(), 1000); s.Err != nil || !s.Duplicate {
							t.Errorf("settled again: %+v", s)
						}
						if s := r.Cancel(t.Context()); s.Err != nil || !s.Duplicate {
							t.Errorf("cancelled after that: %+v", s)
						}
					}
					if got := left(t, l); got != c.want {
						t.Errorf("%v tokens are left, want %v", got, c.want)
					}
				})
		})
	}
}

// Many goroutines try to settle one reservation, and exactly one succeeds.
func TestOnlyOneSettlesAReservation(t *testing.T) {
	alone(t, jatah.Limit{Name: "llm", Rate: jatah.PerDay(1), Burst: 100},
		func(t *testing.T, _ *jatah.Node, l *jatah.Limiter) {
			r, _ := l.Reserve(t.Context(), "k", 40, 0)
			var settled atomic.Int32
			var all sync.WaitGroup
			for range 50 {
				all.Go(func() {
					if s := r.Commit(t.Context(), 10); s.Err == nil && !s.Duplicate {
						settled.Add(1)
					}
				})
			}
			all.Wait()
			if n, got := settled.Load(), left(t, l); n != 1 || got != 90 {
				t.Errorf("%d settled it, %v tokens are left; want 1 and 90", n, got)
			}
		})
}

// A denied reservation holds nothing. An unsettled reservation gives its tokens back.
func TestReservationsThatAreDeniedOrForgotten(t *testing.T) {
	alone(t, jatah.Limit{Name: "llm", Rate: jatah.PerDay(1), Burst: 100},
		func(t *testing.T, _ *jatah.Node, l *jatah.Limiter) {
			if r, d := l.Reserve(t.Context(), "k", 60, 0); r.ID() == "" || !d.OK {
				t.Fatalf("%+v", d)
			}
			if r, d := l.Reserve(t.Context(), "k", 60, 0); r.ID() != "" || d.OK || d.RetryAfter == 0 || d.Err != nil {
				t.Errorf("a second that does not fit: %v, %+v", r, d)
			}
			if r, d := l.Reserve(t.Context(), "k", -1, 0); r.ID() != "" || !errors.Is(d.Err, hybrid.ErrNegativeCost) {
				t.Errorf("a negative estimate: %v, %+v", r, d)
			}
			time.Sleep(node.DefaultReservationTTL + time.Second)
			if got := left(t, l); got != 100 {
				t.Errorf("%v tokens are left after the ttl, want all", got)
			}
		})
}

// A request that passed by dry run took nothing, so nothing comes back.
func TestADryReservationGivesNothingBack(t *testing.T) {
	alone(t, jatah.Limit{Name: "llm", Rate: jatah.PerDay(1), Burst: 100, DryRun: true},
		func(t *testing.T, _ *jatah.Node, l *jatah.Limiter) {
			l.Take(t.Context(), "k", 80)
			r, d := l.Reserve(t.Context(), "k", 60, 0)
			if r.ID() == "" || !d.DryRun {
				t.Fatalf("%+v", d)
			}
			if d := r.Commit(t.Context(), 10).Decisions[0]; !d.OK {
				t.Errorf("%+v", d)
			}
			if got := left(t, l); got != 20 {
				t.Errorf("%v tokens are left, want 20", got)
			}
		})
}

// Waiters get the tokens that a commit gives back.
func TestCommitLetsWaitersPass(t *testing.T) {
	alone(t, jatah.Limit{Name: "llm", Rate: jatah.PerDay(1), Burst: 100},
		func(t *testing.T, _ *jatah.Node, l *jatah.Limiter) {
			r, _ := l.Reserve(t.Context(), "k", 100, 0)
			time.AfterFunc(ms(700), func() { r.Commit(context.Background(), 50) })
			visits := []visit{{cost: 20}, {arrive: ms(1), cost: 30}}
			play(t, l, "k", visits)
			for i, v := range visits {
				if v.err != nil || v.passed < ms(700) || v.passed > ms(702) {
					t.Errorf("visit %d passed at %v, %v; want just after 700 ms", i, v.passed, v.err)
				}
			}
		})
}

func TestAReservationEndsWithItsLimit(t *testing.T) {
	alone(t, jatah.Limit{Name: "llm", Rate: jatah.PerDay(1), Burst: 100},
		func(t *testing.T, n *jatah.Node, l *jatah.Limiter) {
			r, _ := l.Reserve(t.Context(), "k", 10, 0)
			testnode.Remove(n, "llm")
			for range 2 {
				if s := r.Commit(t.Context(), 5); !errors.Is(s.Err, jatah.ErrUnknownReservation) {
					t.Errorf("%+v; want ErrUnknownReservation", s)
				}
			}
		})
}

// A reservation with a cancelled context is still settled at the key's owner.
func TestCommitInAClusterOutlivesTheContext(t *testing.T) {
	limit := jatah.Limit{Name: "llm", Rate: jatah.PerDay(1), Burst: 100}
	inBubble(t, scale.FirstSeed(), limit, 1, func(b *bubble) {
		b.start(3)
		l := b.others(b.owner(b.keys[0]))[0].life.Load().lim
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		for i := range 20 {
			r, d := l.Reserve(context.Background(), b.keys[0], 3, 0)
			if r.ID() == "" {
				b.problem("reservation %d: %+v", i, d)
				return
			}
			if d := r.Commit(ctx, int64(1+i%2*4)).Decisions[0]; !d.OK || d.Err != nil {
				b.problem("reservation %d: %+v", i, d)
			}
		}
		time.Sleep(time.Second)
		if st, err := l.Peek(context.Background(), b.keys[0]); err != nil || st.Remaining != 40 {
			b.problem("%+v, %v; want 40 tokens left", st, err)
		}
	})
}

func TestAReservationThatNoLongerCountsGivesNothingBack(t *testing.T) {
	for _, algorithm := range []string{jatah.TokenBucket, jatah.FixedWindow, jatah.SlidingWindow, jatah.SlidingLog} {
		for _, under := range []bool{false, true} {
			limit := jatah.Limit{Name: "total", Algorithm: algorithm, Rate: jatah.PerSecond(6)}
			alone(t, limit, func(t *testing.T, n *jatah.Node, l *jatah.Limiter) {
				if under {
					l = mustLimit(t, n, jatah.Limit{Rate: jatah.PerDay(100), Parent: "total"})
				}
				old, _ := l.Reserve(t.Context(), "k", 6, 0)
				time.Sleep(2 * time.Second)
				fresh, _ := l.Reserve(t.Context(), "k", 6, 0)
				if d := old.Cancel(t.Context()).Decisions[0]; !d.OK || d.Remaining != 0 {
					t.Errorf("%s, parent %v: the old one: %+v", algorithm, under, d)
				}
				if d := fresh.Cancel(t.Context()).Decisions[0]; !d.OK || d.Remaining != 6 {
					t.Errorf("%s, parent %v: the fresh one: %+v", algorithm, under, d)
				}
			})
		}
	}
}
