package api_test

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// holder takes the only permit of a key, and some of its 1000 tokens a day.
type holder struct {
	*testing.T
	node         *jatah.Node
	jobs, tokens *jatah.Limiter
}

func runHolder(t *testing.T, f func(h holder)) {
	limittest.RunAlone(t, testnode.Config{}, func(n *jatah.Node) {
		f(holder{t, n, n.MustDefine(jatah.Limit{Name: "jobs", Algorithm: jatah.Concurrency, Max: 1}),
			n.MustDefine(jatah.Limit{Name: "tokens", Algorithm: jatah.AnchoredWindow, Rate: jatah.PerDay(1000)})})
	})
}

func (h holder) hold(ctx context.Context, estimate int64) (*jatah.Hold, jatah.Result) {
	return h.node.Hold(ctx, []jatah.Request{
		{Limiter: h.jobs, Key: "k", Cost: 1}, {Limiter: h.tokens, Key: "k", Cost: estimate},
	})
}

func (h holder) want(what string, permits, tokens int64) {
	h.Helper()
	got := []int64{limittest.Peek(h.T, h.jobs, "k").Held, limittest.Peek(h.T, h.tokens, "k").Spent}
	expect.Equal(h.T, "permits and tokens "+what, got, []int64{permits, tokens})
}

func TestHoldTakesAllOrNone(t *testing.T) {
	runHolder(t, func(h holder) {
		_, r := h.hold(t.Context(), 1001)
		expect.Equal(t, "violated", r.Violated, []string{"tokens"})
		h.want("after too many tokens", 0, 0)
		first, _ := h.hold(t.Context(), 400)
		defer first.Settle(t.Context(), nil)
		second, r := h.hold(t.Context(), 400)
		expect.Equal(t, "violated", r.Violated, []string{"jobs"})
		expect.Equal(t, "error of a nil Hold", second.Settle(t.Context(), nil), nil)
		h.want("without a free permit", 1, 400)
	})
}

func TestAHoldOutlastsItsContextAndSettlesOnce(t *testing.T) {
	for _, actual := range []int64{150, 1300} {
		runHolder(t, func(h holder) {
			ctx, cancel := context.WithCancel(context.Background())
			hold, _ := h.hold(ctx, 400)
			cancel()
			runtime.GC() // the Hold is not lost
			time.Sleep(5 * time.Minute)
			h.want("during the work", 1, 400)
			for range 2 {
				expect.Equal(t, "error", hold.Settle(ctx, map[string]int64{"tokens": actual}), nil)
				h.want("afterwards", 0, actual)
			}
		})
	}
}

func TestSettleReportsABadCostOrName(t *testing.T) {
	runHolder(t, func(h holder) {
		hold, _ := h.hold(t.Context(), 400)
		err := hold.Settle(t.Context(), map[string]int64{"tokens": -1, "tokenz": 1})
		expect.Is(t, "a negative cost", err, jatah.ErrInvalid)
		expect.Is(t, "a misspelled name", err, jatah.ErrUnknownLimit)
		h.want("afterwards", 0, 400)
	})
}

func TestThePermitOfALostHoldExpires(t *testing.T) {
	runHolder(t, func(h holder) {
		h.hold(t.Context(), 400)
		runtime.GC()
		time.Sleep(2 * time.Minute)
		h.want("after the TTL", 0, 400)
	})
}

func TestAHoldOfAnInvalidRequestTakesNothing(t *testing.T) {
	runHolder(t, func(h holder) {
		for name, bad := range map[string]jatah.Request{
			"two permits": {Limiter: h.jobs, Key: "k", Cost: 2}, "no key": {Limiter: h.jobs, Cost: 1},
			"no limiter": {Key: "k", Cost: 1}, "negative cost": {Limiter: h.tokens, Key: "other", Cost: -1},
		} {
			hold, r := h.node.Hold(t.Context(), []jatah.Request{
				{Limiter: h.jobs, Key: "k", Cost: 1}, {Limiter: h.tokens, Key: "k", Cost: 400}, bad,
			})
			expect.Equal(t, name+": has a Hold", hold != nil, false)
			expect.Is(t, name, r.Err, jatah.ErrInvalid)
			expect.Is(t, name+", in its Decision", r.Decisions[2].Err, jatah.ErrInvalid)
			h.want("after "+name, 0, 0)
		}
	})
}

// A queue is asked after the permits, so a denied permit must not refund a place that was never taken.
func TestAHoldUnderAQueueTakesAllOrNone(t *testing.T) {
	runHolder(t, func(h holder) {
		queue := h.node.MustDefine(jatah.Limit{Name: "queue", Algorithm: jatah.LeakyBucket, Rate: jatah.PerHour(1), Queue: 1})
		reqs := []jatah.Request{{Limiter: queue, Key: "k", Cost: 1}, {Limiter: h.tokens, Key: "k", Cost: 100},
			{Limiter: h.jobs, Key: "k", Cost: 1}}
		for _, spent := range []int64{100, 200} {
			hold, _ := h.node.Hold(t.Context(), reqs)
			_, r := h.node.Hold(t.Context(), reqs)
			expect.Equal(t, "violated", r.Violated, []string{"jobs"})
			h.want("without a free permit", 1, spent)
			hold.Settle(t.Context(), nil)
		}
		_, r := h.node.Hold(t.Context(), reqs)
		expect.Equal(t, "violated", r.Violated, []string{"queue"})
		h.want("behind a full queue", 0, 200)
	})
}

func TestSettleRefundsOnlyTheLimitsThatWerePaid(t *testing.T) {
	limittest.RunAlone(t, testnode.Config{}, func(n *jatah.Node) {
		total := n.MustDefine(jatah.Limit{Name: "total", Rate: jatah.PerDay(100), DryRun: true})
		child := n.MustDefine(jatah.Limit{Name: "child", Rate: jatah.PerDay(1000), Parent: "total"})
		trial := n.MustDefine(jatah.Limit{Name: "trial", Rate: jatah.PerDay(100), DryRun: true})
		reqs := []jatah.Request{{Limiter: child, Key: "k", Cost: 80}, {Limiter: trial, Key: "k", Cost: 80}}
		for _, actual := range []int64{70, 10} { // the second hold exceeds both limits in dry run
			hold, _ := n.Hold(t.Context(), reqs)
			expect.Equal(t, "error", hold.Settle(t.Context(), map[string]int64{"child": actual, "trial": actual}), nil)
		}
		spent := func(l *jatah.Limiter, key string) int64 { return limittest.Peek(t, l, key).Spent }
		expect.Equal(t, "spent", []int64{spent(child, "k"), spent(total, "total"), spent(trial, "k")}, []int64{80, 70, 70})
	})
}

func TestPastMidnightSettleRefundsTheBucketButNotTheNewDay(t *testing.T) {
	limittest.RunAlone(t, testnode.Config{}, func(n *jatah.Node) {
		minute := n.MustDefine(jatah.Limit{Name: "minute", Rate: jatah.PerMinute(1000)})
		day := n.MustDefine(jatah.Limit{Name: "day", Rate: jatah.PerDay(5000), Algorithm: jatah.FixedWindow,
			Calendar: jatah.CalendarDay})
		both := []jatah.Request{{Limiter: minute, Key: "k", Cost: 800}, {Limiter: day, Key: "k", Cost: 800}}
		time.Sleep(time.Until(time.Now().Truncate(24 * time.Hour).Add(24*time.Hour - 30*time.Second)))
		hold, _ := n.Hold(t.Context(), both)
		time.Sleep(65 * time.Second)
		n.TakeAll(t.Context(), both)
		hold.Settle(t.Context(), map[string]int64{"minute": 100, "day": 100})
		got := []int64{limittest.Peek(t, minute, "k").Spent, limittest.Peek(t, day, "k").Spent}
		expect.Equal(t, "spent of the minute and the day", got, []int64{100, 800})
	})
}

// A call starts every 2 s, is estimated at 8,000 and uses 1,000, which is 30% of the limit.
func TestLongCallsGetTheirRefund(t *testing.T) {
	scale.SkipIfQuick(t)
	for _, stream := range []time.Duration{10 * time.Second, 65 * time.Second} {
		limittest.RunAlone(t, testnode.Config{}, func(n *jatah.Node) {
			l := n.MustDefine(jatah.Limit{Name: "tokens", Rate: jatah.PerMinute(100_000)})
			var calls sync.WaitGroup
			var passed atomic.Int64
			for range 600 {
				calls.Go(func() {
					if d, at := l.Take(context.Background(), "k", 8000), time.Now(); d.OK {
						passed.Add(1)
						time.Sleep(stream)
						l.RefundTake(context.Background(), "k", 7000, d, at)
					}
				})
				time.Sleep(2 * time.Second)
			}
			calls.Wait()
			expect.InRange(t, fmt.Sprint("calls of ", stream, " that passed"), passed.Load(), 570, 600)
		})
	}
}

func TestAnOldRefundNeverExceedsTheBurst(t *testing.T) {
	limit := jatah.Limit{Name: "tokens", Rate: jatah.PerMinute(1000)}
	alone(t, limit, func(t *testing.T, _ *jatah.Node, l *jatah.Limiter) {
		d, at := l.Take(t.Context(), "k", 800), time.Now()
		time.Sleep(5 * time.Minute)
		l.RefundTake(t.Context(), "k", 800, d, at)
		expect.Equal(t, "tokens", limittest.Drain(l, "k"), 1000)
	})
}
