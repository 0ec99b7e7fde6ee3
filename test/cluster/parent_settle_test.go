package clustertest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
)

// takeToCancel makes a plain take, and returns a function that settles it at a cost of 0.
func takeToCancel(ctx context.Context, l *jatah.Limiter, key string, cost int64) func() jatah.Decision {
	d, at := l.Take(ctx, key, cost), time.Now()
	return func() jatah.Decision {
		return jatah.Decision(internal(l).Settle(ctx, receiptOf(key, cost, d), 0, time.Since(at)))
	}
}

// waysToCancel take 20 tokens, and return a function that gives them back.
var waysToCancel = map[string]func(context.Context, *jatah.Limiter, string) func(){
	"reservation": func(ctx context.Context, l *jatah.Limiter, key string) func() {
		r, _ := l.Reserve(ctx, key, 20, 0)
		return func() { r.Cancel(ctx) }
	},
	"described take": func(ctx context.Context, l *jatah.Limiter, key string) func() {
		cancel := takeToCancel(ctx, l, key, 20)
		return func() { cancel() }
	},
}

// The take is older than the fill time of the fast limit. So only the slow limit gets its tokens back.
func TestEachLimitOfAChainHasItsOwnAgeLimitForRefunds(t *testing.T) {
	fast := jatah.Limit{Rate: jatah.PerSecond(20), Burst: 100}
	slow := jatah.Limit{Rate: jatah.PerMinute(1), Burst: 1000}
	for name, take := range waysToCancel {
		for fastOne, chain := range map[string][2]jatah.Limit{"parent": {slow, fast}, "child": {fast, slow}} {
			t.Run(name+"/fast "+fastOne, func(t *testing.T) {
				inAlone(t, func(node *jatah.Node) {
					chain[0].Name, chain[0].Parent, chain[1].Name = "child", "parent", "parent"
					mustLimit(t, node, chain[1])
					cancel := take(t.Context(), mustLimit(t, node, chain[0]), "child")
					time.Sleep(5 * time.Second)
					l, _ := node.Lookup(fastOne)
					passed := drain(l, fastOne)
					cancel()
					if passed += drain(l, fastOne); passed != 100 {
						t.Errorf("%d passed at once, with a burst of 100", passed)
					}
					slowOne := map[string]string{"parent": "child", "child": "parent"}[fastOne]
					l, _ = node.Lookup(slowOne)
					wantLeft(t, l, slowOne, map[string]int64{"child": 1000, "parent": 900}[slowOne])
				})
			})
		}
	}
}

func TestAReservationSettlesWithTheParentThatItHasCharged(t *testing.T) {
	inAlone(t, func(node *jatah.Node) {
		first := mustLimit(t, node, jatah.Limit{Name: "first", Rate: jatah.PerDay(100)})
		second := mustLimit(t, node, jatah.Limit{Name: "second", Rate: jatah.PerDay(100)})
		second.Take(t.Context(), "second", 50)
		child := mustLimit(t, node, jatah.Limit{Rate: jatah.PerDay(100), Parent: "first"})
		r, _ := child.Reserve(t.Context(), "k", 20, 0)
		mustLimit(t, node, jatah.Limit{Rate: jatah.PerDay(100), Parent: "second"})
		r.Cancel(t.Context())
		wantLeft(t, first, "first", 100)
		wantLeft(t, second, "second", 50)
	})
}

func TestAReservationKeepsTheCapacityOfItsKeys(t *testing.T) {
	inAloneWith(t, jatah.Config{MaxKeys: 2}, func(node *jatah.Node) {
		parent := mustLimit(t, node, jatah.Limit{Name: "all", Rate: jatah.PerDay(100)})
		child := mustLimit(t, node, jatah.Limit{Rate: jatah.PerSecond(100), Parent: "all"})
		r, _ := child.Reserve(t.Context(), "k", 1, 0)
		time.Sleep(time.Second)
		if _, d := child.Reserve(t.Context(), "another", 1, 0); !errors.Is(d.Err, jatah.ErrOverflow) {
			t.Fatalf("%v, want no capacity", d)
		}
		if s := r.Commit(t.Context(), 11); s.Err != nil {
			t.Fatal(s.Err)
		}
		wantLeft(t, parent, "all", 89)
		wantLeft(t, child, "k", 90)
	})
}
