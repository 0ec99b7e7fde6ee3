package clustertest

import (
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/node"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// slowBucket has 100 tokens, and gains none during a test.
func slowBucket(name, parent string) jatah.Limit {
	return jatah.Limit{Name: name, Rate: jatah.PerDay(1), Burst: 100, Parent: parent}
}

func TestSettleRejectsBadInputAndChangesNothing(t *testing.T) {
	inAlone(t, func(n *jatah.Node) {
		parent := mustLimit(t, n, slowBucket("parent", ""))
		child := mustLimit(t, n, slowBucket("child", "parent"))
		d := child.Take(t.Context(), "k", 20)
		for name, c := range map[string]struct {
			receipt node.Receipt
			actual  int64
		}{
			"zero receipt":    {node.Receipt{}, 5},
			"long key":        {receiptOf(strings.Repeat("k", jatah.MaxKey+1), 20, d), 0},
			"negative cost":   {receiptOf("k", -1, d), 0},
			"negative actual": {receiptOf("k", 20, d), math.MinInt64},
		} {
			got := internal(child).Settle(t.Context(), c.receipt, c.actual, 0)
			expect.Has(t, name, got, expect.Values{"OK": false, "Err": jatah.ErrInvalid})
		}
		wantLeft(t, child, "k", 80)
		wantLeft(t, parent, "parent", 80)
	})
}

func TestSettleTakesAnyAge(t *testing.T) {
	for ago, want := range map[time.Duration]int64{math.MinInt64: 100, -time.Hour: 100, 0: 100, jatah.Never: 80} {
		inAlone(t, func(n *jatah.Node) {
			api := mustLimit(t, n, slowBucket("api", ""))
			d := api.Take(t.Context(), "k", 20)
			internal(api).Settle(t.Context(), receiptOf("k", 20, d), 0, ago)
			wantLeft(t, api, "k", want)
		})
	}
}

func TestAResultThatIsNotOKHasNothingToSettle(t *testing.T) {
	inAlone(t, func(n *jatah.Node) {
		api := mustLimit(t, n, slowBucket("api", ""))
		api.Take(t.Context(), "k", 50)
		for name, second := range map[string]node.Request{
			"denied": {Limiter: internal(api), Key: "other", Cost: 101},
			"wrong":  {Key: "k", Cost: 1},
		} {
			result := internalNode(n).TakeAll(t.Context(), []node.Request{{Limiter: internal(api), Key: "k", Cost: 20}, second})
			expect.Is(t, name, internal(api).Settle(t.Context(), result.Receipt(0), 0, 0).Err, jatah.ErrInvalid)
		}
		wantLeft(t, api, "k", 50)
	})
}

func TestADetachedPermitIsKnownByItsID(t *testing.T) {
	inAlone(t, func(n *jatah.Node) {
		ctx := t.Context()
		jobs := mustLimit(t, n, jatah.Limit{Name: "jobs", Algorithm: jatah.Concurrency, Max: 1})
		tokens := mustLimit(t, n, slowBucket("tokens", ""))
		_, d := internal(jobs).AcquireDetached(ctx, "", 0)
		expect.Is(t, "acquire without a key", d.Err, jatah.ErrInvalid)
		permit, _ := internal(jobs).AcquireDetached(ctx, "k", 0)

		_, err := internal(jobs).Renew(ctx, "k", permit.ID(), time.Hour)
		expect.Is(t, "renew beyond the TTL", err, jatah.ErrInvalid)
		_, err = internal(jobs).Renew(ctx, "k", permit.ID(), 0)
		expect.Is(t, "renew", err, nil)

		expect.Is(t, "release under another key", internal(jobs).Release(ctx, "other", permit.ID()), jatah.ErrPermit)
		for _, id := range []string{"", "x", "x@nobody", permit.ID()[1:]} {
			expect.Is(t, "release of ID "+id, internal(jobs).Release(ctx, "k", id), jatah.ErrPermit)
		}
		expect.Is(t, "release without a key", internal(jobs).Release(ctx, "", permit.ID()), jatah.ErrInvalid)
		expect.Is(t, "release of tokens", internal(tokens).Release(ctx, "k", permit.ID()), jatah.ErrInvalid)
		expect.Is(t, "release", internal(jobs).Release(ctx, "k", permit.ID()), nil)
		expect.Is(t, "second release", internal(jobs).Release(ctx, "k", permit.ID()), jatah.ErrPermit)
	})
}

func TestANodeKeepsItsOwnCopyOfADefinition(t *testing.T) {
	definition := func() jatah.Limit {
		return jatah.Limit{Name: "api", Rates: []jatah.Rate{jatah.PerSecond(5), jatah.PerHour(50)},
			Plans:     map[string]jatah.Plan{"pro": {Rates: []jatah.Rate{jatah.PerSecond(9)}}},
			Overrides: []jatah.Override{{Prefix: "vip:", Rate: jatah.PerSecond(7)}}}
	}
	want := definition()
	want.Algorithm = jatah.TokenBucket
	want.Plans["pro"] = jatah.Plan{Rate: jatah.PerSecond(9)}
	inAlone(t, func(node *jatah.Node) {
		given := definition()
		api := mustLimit(t, node, given)
		if !reflect.DeepEqual(given, definition()) {
			t.Errorf("the node has changed the caller's definition to %+v", given)
		}
		for _, l := range []jatah.Limit{given, api.Limit()} {
			clear(l.Rates)
			clear(l.Plans)
			clear(l.Overrides)
		}
		if got := api.Limit(); !testnode.Equal(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}
