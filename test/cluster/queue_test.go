package clustertest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func oneEachSecond() jatah.Limit {
	return jatah.Limit{Name: "out", Algorithm: jatah.LeakyBucket, Rate: jatah.PerSecond(1), Queue: 9}
}

// errorAfter has the error of a wait whose limit was removed, or whose node was closed.
var errorAfter = map[string]error{"removed": jatah.ErrUnknownLimit, "closed": jatah.ErrClosed}

func TestAWaitForAPlaceEndsWithItsLimit(t *testing.T) {
	for name, end := range map[string]func(*jatah.Node){
		"closed":  func(n *jatah.Node) { n.Close() },
		"removed": func(n *jatah.Node) { testnode.Remove(n, "out") },
	} {
		limit := oneEachSecond()
		limit.Plans = map[string]jatah.Plan{"pro": {Rate: jatah.PerSecond(2)}}
		for _, planName := range []string{"", "pro"} {
			alone(t, limit, func(t *testing.T, n *jatah.Node, l *jatah.Limiter) {
				began := time.Now()
				time.AfterFunc(ms(300), func() { end(n) })
				d := plan(t, l, planName).Wait(t.Context(), "k", 5)
				what := fmt.Sprintf("%s, plan %q", name, planName)
				expect.Has(t, what, d, expect.Values{"OK": false, "Err": errorAfter[name]})
				expect.Equal(t, what+": wait", time.Since(began), ms(300))
			})
		}
	}
}

// A waiter has the place at 1 s and gives up. Its place goes to the next request only if it was the last one.
func TestNoTwoRequestsDepartTogether(t *testing.T) {
	for _, under := range []bool{false, true} {
		for behind, want := range map[int64]time.Duration{0: ms(800), 1: ms(2800)} {
			alone(t, oneEachSecond(), func(t *testing.T, n *jatah.Node, l *jatah.Limiter) {
				if under {
					l = mustLimit(t, n, jatah.Limit{Rate: jatah.PerDay(10), Parent: "out"})
				}
				l.Take(t.Context(), "k", 1)
				ctx, giveUp := context.WithCancel(t.Context())
				time.AfterFunc(ms(200), func() {
					l.Take(t.Context(), "k", behind)
					giveUp()
				})
				if err := l.Wait(ctx, "k", 1).Err; !errors.Is(err, context.Canceled) {
					t.Fatal(err)
				}
				if d := l.Take(t.Context(), "k", 1); d.Delay != want {
					t.Errorf("parent %v, %d behind: the next departs in %v, want %v", under, behind, d.Delay, want)
				}
				time.Sleep(time.Second) // the node keeps a place that it could not return until it is due
			})
		}
	}
}

// Many requests for a queue in one call depart one after the other, in their order.
func TestBatchThroughQueueDepartsInOrder(t *testing.T) {
	limit := jatah.Limit{Name: "api", Algorithm: jatah.LeakyBucket, Rate: jatah.PerSecond(50), Queue: 25}
	inCluster(t, 1, limit, 1, func(cc *checkedCluster) {
		cc.start(3)
		for _, h := range cc.hosts {
			var reqs []jatah.Request
			for range 40 {
				reqs = append(reqs, jatah.Request{Limiter: limiterAt(h.node(), "api"), Key: "batch" + h.name, Cost: 1})
			}
			begin := time.Now()
			for i, d := range h.node().Batch(cc.t.Context(), reqs) {
				turn := time.Duration(i) * 20 * time.Millisecond // counted from the first decision
				switch {
				case d.Err != nil || d.OK != (i < 26):
					t.Errorf("%s: request %d of 40 through a queue of 25 and one that departs: %+v", h.name, i, d)
				case d.OK && (d.Delay < turn-time.Since(begin) || d.Delay > turn):
					t.Errorf("%s: request %d departs after %v", h.name, i, d.Delay)
				case !d.OK && (d.RetryAfter <= 0 || d.RetryAfter > 40*20*time.Millisecond):
					t.Errorf("%s: request %d: %+v", h.name, i, d)
				}
			}
		}
	})
}

// A parent with a queue delays its children too, in Take, Batch and TakeAll.
func TestAQueueAboveTellsEachWhenToStart(t *testing.T) {
	inAlone(t, func(node *jatah.Node) {
		mustLimit(t, node, jatah.Limit{Name: "out", Algorithm: jatah.LeakyBucket, Rate: jatah.PerMinute(1), Queue: 9})
		tenant := mustLimit(t, node, jatah.Limit{Name: "tenant", Rate: jatah.PerSecond(100), Parent: "out"})
		requests := []jatah.Request{{Limiter: tenant, Key: "a", Cost: 1}}
		for i, take := range []func() jatah.Decision{
			func() jatah.Decision { return tenant.Take(t.Context(), "a", 1) },
			func() jatah.Decision { return tenant.Take(t.Context(), "b", 1) },
			func() jatah.Decision { return node.Batch(t.Context(), requests)[0] },
			func() jatah.Decision { return node.TakeAll(t.Context(), requests).Decisions[0] },
		} {
			if d := take(); !d.OK || d.Delay != time.Duration(i)*time.Minute {
				t.Errorf("request %d: %+v, want it to start after %d minutes", i, d, i)
			}
		}
		begun := time.Now()
		if d := tenant.Wait(context.Background(), "a", 1); d.Err != nil || time.Since(begun) != 4*time.Minute {
			t.Errorf("it waited for %v: %+v, %v", time.Since(begun), d, d.Err)
		}
	})
}
