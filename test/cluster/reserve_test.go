package clustertest

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/node/errs"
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
		settle func(r *jatah.Reservation) jatah.Decision
		want   float64
	}{
		{"less than the estimate", func(r *jatah.Reservation) jatah.Decision {
			return r.Commit(context.Background(), 10)
		}, 90},
		{"the estimate", func(r *jatah.Reservation) jatah.Decision { return r.Commit(context.Background(), 40) }, 60},
		{"more than the estimate", func(r *jatah.Reservation) jatah.Decision {
			return r.Commit(context.Background(), 70)
		}, 30},
		{"more than there is", func(r *jatah.Reservation) jatah.Decision {
			return r.Commit(context.Background(), 250)
		}, -150},
		{"nothing", func(r *jatah.Reservation) jatah.Decision { return r.Cancel(context.Background()) }, 100},
		{"after the context's end", func(r *jatah.Reservation) jatah.Decision {
			ctx, cancel := context.WithCancel(context.Background())
			cancel()
			return r.Commit(ctx, 10)
		}, 90},
	} {
		t.Run(c.name, func(t *testing.T) {
			alone(t, jatah.Limit{Name: "llm", Rate: jatah.PerDay(1), Burst: 100},
				func(t *testing.T, _ *jatah.Node, l *jatah.Limiter) {
					r, d := l.Reserve(t.Context(), "k", 40)
					if r == nil || !d.OK || r.Estimate != 40 || r.Key != "k" {
						t.Fatalf("%+v, %+v", r, d)
					}
					if got := left(t, l); got != 60 {
						t.Errorf("%v tokens are left while it is open, want 60", got)
					}
					if d := r.Commit(t.Context(), -1); d.OK || !errors.Is(d.Err, errs.ErrNegativeCost) {
						t.Errorf("a negative cost: %+v", d)
					}
					if d := c.settle(r); !d.OK || d.Err != nil {
						t.Errorf("%+v", d)
					}
					for range 2 {
						if d := r.Commit(t.Context(), 1000); d.OK || !errors.Is(d.Err, errs.ErrSettled) {
							t.Errorf("settled again: %+v", d)
						}
						if d := r.Cancel(t.Context()); d.OK || !errors.Is(d.Err, errs.ErrSettled) {
							t.Errorf("cancelled after that: %+v", d)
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
			r, _ := l.Reserve(t.Context(), "k", 40)
			var settled atomic.Int32
			var all sync.WaitGroup
			for range 50 {
				all.Go(func() {
					if r.Commit(t.Context(), 10).OK {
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

// A denied reservation is nil. An unsettled reservation stays charged.
func TestReservationsThatAreDeniedOrForgotten(t *testing.T) {
	alone(t, jatah.Limit{Name: "llm", Rate: jatah.PerDay(1), Burst: 100},
		func(t *testing.T, _ *jatah.Node, l *jatah.Limiter) {
			if r, d := l.Reserve(t.Context(), "k", 60); r == nil || !d.OK {
				t.Fatalf("%+v", d)
			}
			if r, d := l.Reserve(t.Context(), "k", 60); r != nil || d.OK || d.RetryAfter == 0 || d.Err != nil {
				t.Errorf("a second that does not fit: %v, %+v", r, d)
			}
			if r, d := l.Reserve(t.Context(), "k", -1); r != nil || !errors.Is(d.Err, errs.ErrNegativeCost) {
				t.Errorf("a negative estimate: %v, %+v", r, d)
			}
			time.Sleep(time.Hour)
			if got := left(t, l); got < 40 || got > 41 {
				t.Errorf("%v tokens are left an hour later, want those 40 that were not reserved", got)
			}
		})
}

// A request that passed by dry run took nothing, so nothing comes back.
func TestADryReservationGivesNothingBack(t *testing.T) {
	alone(t, jatah.Limit{Name: "llm", Rate: jatah.PerDay(1), Burst: 100, DryRun: true},
		func(t *testing.T, _ *jatah.Node, l *jatah.Limiter) {
			l.Take(t.Context(), "k", 80)
			r, d := l.Reserve(t.Context(), "k", 60)
			if r == nil || !d.DryRun {
				t.Fatalf("%+v", d)
			}
			if d := r.Commit(t.Context(), 10); !d.OK {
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
			r, _ := l.Reserve(t.Context(), "k", 100)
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

// A closed node leaves a reservation open: nothing was changed.
func TestAReservationOutlivesAFailedCommit(t *testing.T) {
	alone(t, jatah.Limit{Name: "llm", Rate: jatah.PerDay(1), Burst: 100},
		func(t *testing.T, n *jatah.Node, l *jatah.Limiter) {
			r, _ := l.Reserve(t.Context(), "k", 10)
			n.RemoveLimit("llm")
			for range 2 {
				if d := r.Commit(t.Context(), 5); d.OK || !errors.Is(d.Err, jatah.ErrClosed) {
					t.Errorf("%+v; want ErrClosed", d)
				}
			}
		})
}

// A reservation with a cancelled context is still settled at the key's owner.
func TestCommitInAClusterOutlivesTheContext(t *testing.T) {
	limit := jatah.Limit{Name: "llm", Rate: jatah.PerDay(1), Burst: 100}
	inBubble(t, *firstSeed, limit, 1, func(b *bubble) {
		b.start(3)
		l := b.others(b.owner(b.keys[0]))[0].life.Load().lim
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		for i := range 20 {
			r, d := l.Reserve(context.Background(), b.keys[0], 3)
			if r == nil {
				b.problem("reservation %d: %+v", i, d)
				return
			}
			if d := r.Commit(ctx, int64(1+i%2*4)); !d.OK || d.Err != nil {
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
				old, _ := l.Reserve(t.Context(), "k", 6)
				time.Sleep(2 * time.Second)
				fresh, _ := l.Reserve(t.Context(), "k", 6)
				if d := old.Cancel(t.Context()); !d.OK || d.Remaining != 0 {
					t.Errorf("%s, parent %v: the old one: %+v", algorithm, under, d)
				}
				if d := fresh.Cancel(t.Context()); !d.OK || d.Remaining != 6 {
					t.Errorf("%s, parent %v: the fresh one: %+v", algorithm, under, d)
				}
			})
		}
	}
}
