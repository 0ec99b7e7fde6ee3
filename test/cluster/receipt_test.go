package clustertest

import (
	"errors"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
)

// slowBucket has 100 tokens, and gains none during a test.
func slowBucket(name, parent string) jatah.Limit {
	return jatah.Limit{Name: name, Rate: jatah.PerDay(1), Burst: 100, Parent: parent}
}

func TestSettleRefusesBadInputAndChangesNothing(t *testing.T) {
	inAlone(t, func(node *jatah.Node) {
		parent := mustLimit(t, node, slowBucket("parent", ""))
		child := mustLimit(t, node, slowBucket("child", "parent"))
		d := child.Take(t.Context(), "k", 20)
		for name, c := range map[string]struct {
			receipt node.Receipt
			actual  int64
		}{
			"zero receipt":    {node.Receipt{}, 5},
			"long key":        {node.Receipt{Key: strings.Repeat("k", jatah.MaxKey+1), Cost: 20, Decision: d}, 0},
			"negative cost":   {node.Receipt{Key: "k", Cost: -1, Decision: d}, 0},
			"negative actual": {node.Receipt{Key: "k", Cost: 20, Decision: d}, math.MinInt64},
		} {
			if got := child.Settle(t.Context(), c.receipt, c.actual, 0); got.OK || !errors.Is(got.Err, jatah.ErrInvalid) {
				t.Errorf("%s: %+v", name, got)
			}
		}
		wantLeft(t, child, "k", 80)
		wantLeft(t, parent, "parent", 80)
	})
}

func TestSettleTakesAnyAge(t *testing.T) {
	for ago, want := range map[time.Duration]int64{math.MinInt64: 100, -time.Hour: 100, 0: 100, jatah.Never: 80} {
		inAlone(t, func(node *jatah.Node) {
			api := mustLimit(t, node, slowBucket("api", ""))
			d := api.Take(t.Context(), "k", 20)
			api.Settle(t.Context(), node.Receipt{Key: "k", Cost: 20, Decision: d}, 0, ago)
			wantLeft(t, api, "k", want)
		})
	}
}

func TestAResultThatIsNotOKHasNothingToSettle(t *testing.T) {
	inAlone(t, func(node *jatah.Node) {
		api := mustLimit(t, node, slowBucket("api", ""))
		api.Take(t.Context(), "k", 50)
		for name, second := range map[string]jatah.Request{
			"denied": {Limiter: api, Key: "other", Cost: 101},
			"wrong":  {Limit: "unknown", Key: "k", Cost: 1},
		} {
			result := node.TakeAll(t.Context(), []jatah.Request{{Limiter: api, Key: "k", Cost: 20}, second})
			if d := api.Settle(t.Context(), result.Receipt(0), 0, 0); !errors.Is(d.Err, jatah.ErrInvalid) {
				t.Errorf("%s: %+v", name, d)
			}
		}
		wantLeft(t, api, "k", 50)
	})
}

func TestAReceiptSettlesOnlyTheLimitsThatWereCharged(t *testing.T) {
	for skipParents, parentLeft := range map[bool]int64{false: 45, true: 50} {
		inAlone(t, func(node *jatah.Node) {
			parent := mustLimit(t, node, slowBucket("parent", ""))
			child := mustLimit(t, node, slowBucket("child", "parent"))
			parent.Take(t.Context(), "parent", 50)
			result := node.TakeAll(t.Context(), []jatah.Request{
				{Limiter: child, Key: "k", Cost: 20, SkipParents: skipParents},
			})
			child.Settle(t.Context(), result.Receipt(0), 5, 0)
			wantLeft(t, child, "k", 95)
			wantLeft(t, parent, "parent", parentLeft)
		})
	}
}

func TestADetachedPermitIsKnownByItsID(t *testing.T) {
	inAlone(t, func(node *jatah.Node) {
		ctx := t.Context()
		jobs := mustLimit(t, node, jatah.Limit{Name: "jobs", Algorithm: jatah.Concurrency, Max: 1})
		tokens := mustLimit(t, node, slowBucket("tokens", ""))
		want := func(call string, got, want error) {
			t.Helper()
			if !errors.Is(got, want) {
				t.Errorf("%s: %v, want %v", call, got, want)
			}
		}
		_, d := jobs.AcquireDetached(ctx, "", 0)
		want("acquire without a key", d.Err, jatah.ErrInvalid)
		permit, _ := jobs.AcquireDetached(ctx, "k", 0)

		_, err := jobs.Renew(ctx, "k", permit.ID, time.Hour)
		want("renew beyond the TTL", err, jatah.ErrInvalid)
		_, err = jobs.Renew(ctx, "k", permit.ID, 0)
		want("renew", err, nil)

		want("release under another key", jobs.Release(ctx, "other", permit.ID), jatah.ErrPermit)
		want("release without an ID", jobs.Release(ctx, "k", ""), jatah.ErrPermit)
		want("release without a key", jobs.Release(ctx, "", permit.ID), jatah.ErrInvalid)
		want("release of tokens", tokens.Release(ctx, "k", permit.ID), jatah.ErrInvalid)
		want("release", jobs.Release(ctx, "k", permit.ID), nil)
		want("second release", jobs.Release(ctx, "k", permit.ID), jatah.ErrPermit)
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
		if got := api.Limit(); !got.Equal(want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}
