package bench

import (
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/bench/internal/measure"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/middleware"
)

// severalLimits returns a node alone with n limits. The last has the given rate, and the others allow everything.
func severalLimits(b *testing.B, n int, last jatah.Rate) (node *jatah.Node, limits []*jatah.Limiter) {
	node = testnode.Start(b, testnode.Config{})
	for i := range n {
		limit := jatah.Limit{Name: fmt.Sprint("api", i), Rate: jatah.PerMinute(1e8)}
		if i == n-1 {
			limit.Rate = last
		}
		limits = append(limits, testnode.Limit(b, node, limit))
	}
	return node, limits
}

// BenchmarkTakeAll is a take from several limits together, on a node alone.
func BenchmarkTakeAll(b *testing.B) {
	for _, n := range []int{2, 5} {
		for _, result := range results {
			b.Run(fmt.Sprint("limits=", n, "/", result.name), func(b *testing.B) {
				node, limits := severalLimits(b, n, result.rate)
				var reqs []jatah.Request
				for _, l := range limits {
					reqs = append(reqs, jatah.Request{Limiter: l, Key: "user", Cost: 1})
				}
				ctx := b.Context()
				node.TakeAll(ctx, reqs)
				measure.Run(b, 1, func(int) bool { return node.TakeAll(ctx, reqs).OK == result.allowed })
			})
		}
	}
}

// BenchmarkHold compares a hold of three limits with their take-all, on a node alone. The last two cases also correct
// two estimates.
func BenchmarkHold(b *testing.B) {
	node, limits := severalLimits(b, 3, jatah.PerMinute(1e9))
	var reqs []jatah.Request
	for _, l := range limits {
		reqs = append(reqs, jatah.Request{Limiter: l, Key: "user", Cost: 2})
	}
	ctx := b.Context()
	hold := func(actual map[string]int64) func(int) bool {
		return func(int) bool {
			h, r := node.Hold(ctx, reqs)
			return r.OK && h.Settle(ctx, actual) == nil
		}
	}
	run := func(name string, op func(int) bool) {
		b.Run("call="+name, func(b *testing.B) { measure.Run(b, 1, op) })
	}
	run("TakeAll", func(int) bool { return node.TakeAll(ctx, reqs).OK })
	run("Hold", hold(nil))
	run("TakeAll_and_refunds", func(int) bool {
		r, at := node.TakeAll(ctx, reqs), time.Now()
		return limits[1].RefundTake(ctx, "user", 1, r.Decisions[1], at).OK &&
			limits[2].RefundTake(ctx, "user", 1, r.Decisions[2], at).OK
	})
	run("Hold_and_refunds", hold(map[string]int64{"api1": 1, "api2": 1}))
}

// BenchmarkTwoLimits is BenchmarkMiddleware with two limits in the rule.
func BenchmarkTwoLimits(b *testing.B) {
	for _, result := range results {
		b.Run(result.name, func(b *testing.B) {
			node, limits := severalLimits(b, 2, result.rate)
			var rule middleware.Rule
			for _, l := range limits {
				rule.Limits = append(rule.Limits, middleware.RuleLimit{Limiter: l, Key: middleware.ByIP})
			}
			rules, err := middleware.New(node, middleware.Config{Rules: []middleware.Rule{rule}})
			if err != nil {
				b.Fatal(err)
			}
			measure.Serve(b, rules.Middleware, result.allowed)
		})
	}
}

// BenchmarkParent is a take under a parent, on a node alone.
func BenchmarkParent(b *testing.B) {
	ample, once := jatah.PerMinute(1e9), jatah.PerDay(1)
	for _, c := range []struct {
		name                      string
		child, guaranteed, parent jatah.Rate
	}{
		{name: "allowed", child: ample, parent: ample},
		{name: "denied_by_child", child: once, parent: ample},
		{name: "denied_by_parent", child: ample, parent: once},
		{name: "guaranteed", child: ample, guaranteed: ample, parent: ample},
		{name: "borrowed", child: ample, guaranteed: once, parent: ample},
		{name: "denied_beyond_guarantee", child: ample, guaranteed: once, parent: once},
	} {
		b.Run("result="+c.name, func(b *testing.B) {
			node := testnode.Start(b, testnode.Config{}, jatah.Limit{Name: "total", Rate: c.parent})
			l := testnode.Limit(b, node, jatah.Limit{Name: "api", Rate: c.child, Guaranteed: c.guaranteed, Parent: "total"})
			ctx, allowed := b.Context(), c.child == ample && c.parent == ample
			l.Take(ctx, "user", 1)
			measure.Run(b, 1, func(int) bool { return l.Take(ctx, "user", 1).OK == allowed })
		})
	}
}

// BenchmarkPermit releases the oldest permit of a key and acquires a new one, on a node alone.
func BenchmarkPermit(b *testing.B) {
	for _, n := range []int{1, 100, 1000, 10_000} {
		b.Run(fmt.Sprint("held=", n), func(b *testing.B) {
			_, l := start(b, 1, testnode.Config{},
				jatah.Limit{Name: "jobs", Algorithm: jatah.Concurrency, Max: int64(n), TTL: time.Hour})
			ctx, permits := b.Context(), make([]*jatah.Permit, n)
			for i := range permits {
				permits[i], _ = l.Acquire(ctx, "backend", 0)
			}
			measure.Run(b, 1, func(i int) bool {
				err := permits[i%n].Release(ctx)
				p, d := l.Acquire(ctx, "backend", 0)
				permits[i%n] = p
				return err == nil && d.OK
			})
		})
	}
}
