package jatah_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func TestAReservationWithoutASealNeedsADryRun(t *testing.T) {
	limittest.RunAlone(t, jatah.Config{}, func(node *jatah.Node) {
		ctx := context.Background()
		l := limittest.Add(t, node, jatah.Limit{Rate: jatah.PerDay(10), DryRun: true})
		r, _ := l.Reserve(ctx, "k", 11, 0)
		if s := r.Commit(ctx, 5); s.Err != nil {
			t.Errorf("in dry run: %+v", s)
		}
		limittest.Add(t, node, jatah.Limit{Rate: jatah.PerDay(10)})
		expect.Is(t, "after the dry run", r.Commit(ctx, 5).Err, jatah.ErrUnknownReservation)
		limittest.WantLeft(t, l, "k", 10)
	})
}

func TestWrongReservations(t *testing.T) {
	limittest.RunAlone(t, jatah.Config{}, func(node *jatah.Node) {
		ctx, rate := context.Background(), jatah.PerDay(10)
		l := limittest.Add(t, node, jatah.Limit{Rate: rate})
		split := limittest.Add(t, node, jatah.Limit{Name: "split", Rate: rate, Mode: jatah.Split, DryRun: true})
		permits := limittest.Add(t, node, jatah.Limit{Name: "permits", Algorithm: jatah.Concurrency, Max: 1})
		for i, row := range []struct {
			l   *jatah.Limiter
			ttl time.Duration
		}{{l, -1}, {l, hybrid.MaxReservationTTL + 1}, {split, 0}, {permits, 0}} {
			if _, d := row.l.Reserve(ctx, "k", 1, row.ttl); d.OK || !errors.Is(d.Err, jatah.ErrInvalid) {
				t.Errorf("row %d: %v", i, d)
			}
		}
		if _, result := node.ReserveAll(ctx, 0, nil); !errors.Is(result.Err, jatah.ErrInvalid) {
			t.Errorf("no request: got %+v, want ErrInvalid", result)
		}
		none, d := l.Reserve(ctx, "k", 11, 0)
		if d.RetryAfter != jatah.Never || !errors.Is(none.Cancel(ctx).Err, jatah.ErrUnknownReservation) {
			t.Errorf("above the burst: %v", d)
		}
	})
}

func TestAKeyThatMayTakeNothingIsStillSettled(t *testing.T) {
	limittest.RunAlone(t, jatah.Config{}, func(node *jatah.Node) {
		ctx := context.Background()
		l := limittest.Add(t, node, jatah.Limit{Rate: jatah.PerDay(100)})
		first, _ := l.Reserve(ctx, "k", 40, 0)
		second, _ := l.Reserve(ctx, "k", 40, 0)
		limittest.SetOverride(t, node, "api", jatah.Override{Key: "k", Block: true})
		if _, d := l.Reserve(ctx, "k", 1, 0); d.OK || !d.Blocked {
			t.Errorf("a blocked key: %v", d)
		}
		if s := first.Commit(ctx, 10); s.Err != nil || s.Decisions[0].Remaining != 50 {
			t.Errorf("a blocked key: %+v", s)
		}
		limittest.Add(t, node, jatah.Limit{Rate: jatah.PerDay(0)})
		if s := second.Commit(ctx, 50); s.Err != nil || !s.Decisions[0].OK {
			t.Errorf("a rate of 0: %+v", s)
		}
	})
}

func TestACommitIsTooLateAnHourAfterTheTTL(t *testing.T) {
	limittest.RunAlone(t, jatah.Config{}, func(node *jatah.Node) {
		l := limittest.Add(t, node, jatah.Limit{Algorithm: jatah.FixedWindow, Rate: jatah.PerDay(1000)})
		first, _ := l.Reserve(context.Background(), "k", 400, time.Minute)
		second, _ := l.Reserve(context.Background(), "k", 400, time.Minute)
		time.Sleep(time.Until(first.Expires()) + time.Hour - time.Millisecond)
		if s := first.Commit(context.Background(), 10); s.Err != nil || s.Duplicate {
			t.Errorf("just in time: %+v", s)
		}
		time.Sleep(time.Millisecond)
		expect.Is(t, "too late", second.Commit(context.Background(), 20).Err, jatah.ErrReservationExpired)
		limittest.WantLeft(t, l, "k", 990)
	})
}

// A correction comes under the plan of its take. If it moved the key back to that plan, the key would refill at the
// old rate, and a customer within the new limit would be denied.
func TestALateCorrectionDoesNotUndoAnUpgrade(t *testing.T) {
	limit := jatah.Limit{Name: "api", Rate: jatah.PerMinute(100),
		Plans: map[string]jatah.Plan{"pro": {Rate: jatah.PerMinute(1000)}}}
	for _, actual := range []int64{5, 15} {
		synctest.Test(t, func(t *testing.T) {
			free := testnode.Limit(t, testnode.Start(t, jatah.Config{}), limit)
			pro, _ := free.Plan("pro")
			d := free.Take(t.Context(), "k", 10)
			time.Sleep(time.Second)
			pro.Take(t.Context(), "k", 900)
			testnode.InternalLimiter(free).Settle(t.Context(), receiptOf("k", 10, d), actual, time.Second)
			time.Sleep(2 * time.Minute)
			if d := pro.Take(t.Context(), "k", 1000); !d.OK {
				t.Errorf("after a correction to %d and two idle minutes: got %v, want allowed", actual, d)
			}
		})
	}
}

// A caller that checks first and charges afterwards makes no take with a cost. So the check must set the plan.
func TestACheckSetsThePlanForTheCharges(t *testing.T) {
	limit := jatah.Limit{Name: "api", Rate: jatah.PerMinute(100),
		Plans: map[string]jatah.Plan{"pro": {Rate: jatah.PerMinute(1000)}}}
	synctest.Test(t, func(t *testing.T) {
		free := testnode.Limit(t, testnode.Start(t, jatah.Config{}), limit)
		pro, _ := free.Plan("pro")
		free.Take(t.Context(), "k", 50)
		pro.Take(t.Context(), "k", 0)
		pro.Charge(t.Context(), "k", 900)
		time.Sleep(time.Minute)
		limittest.WantOK(t, "after an idle minute", pro.Take(t.Context(), "k", 1000))
	})
}

// left returns the balance of a key, in tokens. A debt is negative.
func left(t *testing.T, l *jatah.Limiter) float64 {
	t.Helper()
	return limittest.Peek(t, l, "k").Balance
}

// A reservation is settled at the true cost, once.
func TestReservationsAreSettledAtTheTrueCost(t *testing.T) {
	for _, cost := range []int64{10, 40, 70, 250} {
		t.Run(fmt.Sprint("cost=", cost), func(t *testing.T) {
			alone(t, slowBucket("llm", ""), func(t *testing.T, _ *jatah.Node, l *jatah.Limiter) {
				r, d := l.Reserve(t.Context(), "k", 40, 0)
				limittest.WantOK(t, "Reserve", d)
				expect.Equal(t, "balance while it is open", left(t, l), 60)
				expect.Is(t, "a negative cost", r.Commit(t.Context(), -1).Err, hybrid.ErrNegativeCost)
				limittest.WantOK(t, "Commit", r.Commit(t.Context(), cost).Decisions[0])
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
			limittest.WantOK(t, "Commit", r.Commit(t.Context(), 10).Decisions[0])
			if got := left(t, l); got != 20 {
				t.Errorf("%v tokens are left, want 20", got)
			}
		})
}

// Waiters get the tokens that a commit gives back.
func TestCommitLetsWaitersPass(t *testing.T) {
	alone(t, slowBucket("llm", ""), func(t *testing.T, _ *jatah.Node, l *jatah.Limiter) {
		r, _ := l.Reserve(t.Context(), "k", 100, 0)
		time.AfterFunc(700*time.Millisecond, func() { r.Commit(context.Background(), 50) })
		visits := []visit{{cost: 20}, {arrive: time.Millisecond, cost: 30}}
		play(t, l, "k", visits)
		for i, v := range visits {
			expect.Is(t, fmt.Sprint("visit ", i), v.err, nil)
			expect.InRange(t, fmt.Sprint("departure of visit ", i), v.passed, 700*time.Millisecond, 702*time.Millisecond)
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
