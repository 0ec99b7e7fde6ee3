package clustertest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// left returns the balance of a key, in tokens. A debt is negative.
func left(t *testing.T, l *jatah.Limiter) float64 {
	t.Helper()
	return peek(t, l, "k").Balance
}

// A reservation is settled at the true cost, once.
func TestReservationsAreSettledAtTheTrueCost(t *testing.T) {
	for _, cost := range []int64{10, 40, 70, 250} {
		t.Run(fmt.Sprint("cost=", cost), func(t *testing.T) {
			alone(t, slowBucket("llm", ""), func(t *testing.T, _ *jatah.Node, l *jatah.Limiter) {
				r, d := l.Reserve(t.Context(), "k", 40, 0)
				wantOK(t, "Reserve", d)
				expect.Equal(t, "balance while it is open", left(t, l), 60)
				expect.Is(t, "a negative cost", r.Commit(t.Context(), -1).Err, hybrid.ErrNegativeCost)
				wantOK(t, "Commit", r.Commit(t.Context(), cost).Decisions[0])
				for range 2 {
					expect.Has(t, "another Commit", r.Commit(t.Context(), 1000), expect.Values{"Err": nil, "Duplicate": true})
					expect.Has(t, "a late Cancel", r.Cancel(t.Context()), expect.Values{"Err": nil, "Duplicate": true})
				}
				expect.Equal(t, "final balance", left(t, l), float64(100-cost))
			})
		})
	}
}

// Many goroutines try to settle one reservation, and exactly one succeeds.
func TestOnlyOneSettlesAReservation(t *testing.T) {
	alone(t, slowBucket("llm", ""), func(t *testing.T, _ *jatah.Node, l *jatah.Limiter) {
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
	alone(t, slowBucket("llm", ""), func(t *testing.T, _ *jatah.Node, l *jatah.Limiter) {
		if r, d := l.Reserve(t.Context(), "k", 60, 0); r.ID() == "" || !d.OK {
			t.Fatalf("Reserve = %q, %v, want an ID", r.ID(), d)
		}
		r, d := l.Reserve(t.Context(), "k", 60, 0)
		expect.Has(t, "a second that does not fit", d, expect.Values{"OK": false, "Err": nil})
		if r.ID() != "" || d.RetryAfter == 0 {
			t.Errorf("Reserve = %q, %v, want no ID and a wait", r.ID(), d)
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
				t.Fatalf("Reserve = %q, %v, want an ID by dry run", r.ID(), d)
			}
			wantOK(t, "Commit", r.Commit(t.Context(), 10).Decisions[0])
			if got := left(t, l); got != 20 {
				t.Errorf("%v tokens are left, want 20", got)
			}
		})
}

// Waiters get the tokens that a commit gives back.
func TestCommitLetsWaitersPass(t *testing.T) {
	alone(t, slowBucket("llm", ""), func(t *testing.T, _ *jatah.Node, l *jatah.Limiter) {
		r, _ := l.Reserve(t.Context(), "k", 100, 0)
		time.AfterFunc(ms(700), func() { r.Commit(context.Background(), 50) })
		visits := []visit{{cost: 20}, {arrive: ms(1), cost: 30}}
		play(t, l, "k", visits)
		for i, v := range visits {
			expect.Is(t, fmt.Sprint("visit ", i), v.err, nil)
			expect.InRange(t, fmt.Sprint("departure of visit ", i), v.passed, ms(700), ms(702))
		}
	})
}

func TestACommitFailsWithoutItsLimit(t *testing.T) {
	alone(t, slowBucket("llm", ""), func(t *testing.T, n *jatah.Node, l *jatah.Limiter) {
		r, _ := l.Reserve(t.Context(), "k", 10, 0)
		testnode.Remove(n, "llm")
		for range 2 {
			if s := r.Commit(t.Context(), 5); !errors.Is(s.Err, jatah.ErrUnknownLimit) {
				t.Errorf("%+v; want ErrUnknownLimit", s)
			}
		}
	})
}

// A reservation with a cancelled context is still settled at the key's owner.
func TestCommitInAClusterOutlivesTheContext(t *testing.T) {
	limit := jatah.Limit{Name: "llm", Rate: jatah.PerDay(1), Burst: 100}
	inCluster(t, scale.FirstSeed(), limit, 1, func(cc *checkedCluster) {
		cc.start(3)
		l := cc.others(cc.owner(cc.keys[0]))[0].limiter()
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		for i := range 20 {
			r, d := l.Reserve(context.Background(), cc.keys[0], 3, 0)
			if r.ID() == "" {
				cc.problem("reservation %d: %+v", i, d)
				return
			}
			if d := r.Commit(ctx, int64(1+i%2*4)).Decisions[0]; !d.OK || d.Err != nil {
				cc.problem("reservation %d: %+v", i, d)
			}
		}
		time.Sleep(time.Second)
		if st, err := l.Peek(context.Background(), cc.keys[0]); err != nil || st.Remaining != 40 {
			cc.problem("%+v, %v; want 40 tokens left", st, err)
		}
	})
}
