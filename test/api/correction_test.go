package api_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func TestABlockedKeyIsStillCorrected(t *testing.T) {
	alone(t, slowBucket("api", ""), func(t *testing.T, n *jatah.Node, l *jatah.Limiter) {
		l.Take(t.Context(), "k", 80)
		limittest.SetOverride(t, n, "api", jatah.Override{Key: "k", Block: true})
		expect.Has(t, "a take", l.Take(t.Context(), "k", 1), expect.Values{"OK": false, "Blocked": true})
		expect.Has(t, "a refund", l.Refund(t.Context(), "k", 30), expect.Values{"OK": true, "Remaining": 50})
		expect.Has(t, "a charge", l.Charge(t.Context(), "k", 10), expect.Values{"OK": true, "Remaining": 40})
	})
}

// A correction comes under the plan of its take. If it moved the key back to that plan, the key would refill at the
// old rate, and a customer within the new limit would be denied.
func TestALateCorrectionDoesNotUndoAnUpgrade(t *testing.T) {
	limit := jatah.Limit{Name: "api", Rate: jatah.PerMinute(100),
		Plans: map[string]jatah.Quota{"pro": {Rate: jatah.PerMinute(1000)}}}
	for _, actual := range []int64{5, 15} {
		synctest.Test(t, func(t *testing.T) {
			free := testnode.Limit(t, testnode.Start(t, testnode.Config{}), limit)
			pro, _ := free.Plan("pro")
			d := free.Take(t.Context(), "k", 10)
			time.Sleep(time.Second)
			pro.Take(t.Context(), "k", 900)
			receiptOf("k", 10, d).Settle(t.Context(), testnode.InternalLimiter(free), actual, time.Second)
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
		Plans: map[string]jatah.Quota{"pro": {Rate: jatah.PerMinute(1000)}}}
	synctest.Test(t, func(t *testing.T) {
		free := testnode.Limit(t, testnode.Start(t, testnode.Config{}), limit)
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

func TestAnEstimateIsSettledAtTheActualCost(t *testing.T) {
	for _, cost := range []int64{10, 40, 70, 250} {
		t.Run(fmt.Sprint("cost=", cost), func(t *testing.T) {
			alone(t, slowBucket("llm", ""), func(t *testing.T, n *jatah.Node, l *jatah.Limiter) {
				d, settle := takeToSettle(t.Context(), n, l, "k", 40)
				limittest.WantOK(t, "the estimate", d)
				expect.Equal(t, "balance during the work", left(t, l), 60)
				expect.Is(t, "a negative cost", settle(-1).Err, hybrid.ErrNegativeCost)
				limittest.WantOK(t, "the correction", settle(cost))
				expect.Equal(t, "final balance", left(t, l), float64(100-cost))
			})
		})
	}
}

// A request that passed by dry run took nothing, so nothing comes back.
func TestSettlingADryRunGivesNothingBack(t *testing.T) {
	alone(t, jatah.Limit{Name: "llm", Rate: jatah.PerDay(1), Burst: 100, DryRun: true},
		func(t *testing.T, n *jatah.Node, l *jatah.Limiter) {
			l.Take(t.Context(), "k", 80)
			d, settle := takeToSettle(t.Context(), n, l, "k", 60)
			expect.Has(t, "the estimate", d, expect.Values{"OK": true, "DryRun": true})
			limittest.WantOK(t, "the correction", settle(10))
			if got := left(t, l); got != 20 {
				t.Errorf("%v tokens are left, want 20", got)
			}
		})
}

// Waiters get the tokens that a refund gives back.
func TestARefundLetsWaitersPass(t *testing.T) {
	alone(t, slowBucket("llm", ""), func(t *testing.T, _ *jatah.Node, l *jatah.Limiter) {
		l.Take(t.Context(), "k", 100)
		time.AfterFunc(700*time.Millisecond, func() { l.Refund(context.Background(), "k", 50) })
		visits := []visit{{cost: 20}, {arrive: time.Millisecond, cost: 30}}
		play(t, l, "k", visits)
		for i, v := range visits {
			expect.Is(t, fmt.Sprint("visit ", i), v.err, nil)
			expect.InRange(t, fmt.Sprint("departure of visit ", i), v.passed, 700*time.Millisecond, 702*time.Millisecond)
		}
	})
}

func TestRefundTakeReturnsOnlyWhatEachLimitWasPaid(t *testing.T) {
	for name, c := range map[string]struct {
		dryRun bool
		cost   int64
	}{
		"allowed": {false, 10}, "denied": {false, 50}, "failed": {false, -1},
		"allowed in dry run": {true, 10}, "allowed only by dry run": {true, 50},
	} {
		for _, parent := range []string{"", "total"} {
			limittest.RunAlone(t, testnode.Config{}, func(n *jatah.Node) {
				total := n.MustDefine(jatah.Limit{Name: "total", Rate: jatah.PerDay(1000)})
				l := n.MustDefine(jatah.Limit{Name: "api", Rate: jatah.PerDay(100), DryRun: c.dryRun, Parent: parent})
				l.Take(t.Context(), "k", 90)
				d := l.Take(t.Context(), "k", c.cost)
				limittest.WantOK(t, name, l.RefundTake(t.Context(), "k", max(c.cost, 10), d, time.Now()))
				expect.Equal(t, name+": spent", limittest.Peek(t, l, "k").Spent, 90)
				if parent != "" {
					expect.Equal(t, name+": spent of the parent", limittest.Peek(t, total, "total").Spent, 90)
				}
			})
		}
	}
}

func TestRefundTakeAtTheFirstInstantOfAWindow(t *testing.T) {
	for _, algorithm := range []jatah.Algorithm{jatah.FixedWindow, jatah.SlidingWindow, jatah.AnchoredWindow} {
		for _, work := range []time.Duration{0, time.Second} {
			synctest.Test(t, func(t *testing.T) {
				limit := jatah.Limit{Name: "api", Rate: jatah.PerHour(1000), Algorithm: algorithm}
				l := testnode.Limit(t, testnode.Start(t, testnode.Config{}), limit)
				time.Sleep(time.Until(time.Now().Truncate(time.Hour).Add(time.Hour)))
				d, at := l.Take(t.Context(), "k", 500), time.Now()
				time.Sleep(work)
				l.RefundTake(t.Context(), "k", 500, d, at)
				expect.Equal(t, fmt.Sprint("spent of a ", algorithm, " after ", work), limittest.Peek(t, l, "k").Spent, 0)
			})
		}
	}
}
