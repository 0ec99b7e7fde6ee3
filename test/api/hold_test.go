package api_test

import (
	"context"
	"runtime"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/test/kit/expect"
	"github.com/jatah-io/jatah/test/kit/limittest"
	"github.com/jatah-io/jatah/test/kit/testnode"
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
