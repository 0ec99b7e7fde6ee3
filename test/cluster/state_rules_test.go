package clustertest

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// dailyRules has a daily limit of each kind, with its number of tokens. The last one uses plan pro.
func dailyRules(mode jatah.Mode) map[*jatah.Limit]int64 {
	const day = 24 * time.Hour
	return map[*jatah.Limit]int64{
		{Name: "fixed", Algorithm: jatah.FixedWindow, Rate: jatah.Per(100, day),
			Mode: mode}: 100,
		{Name: "log", Algorithm: jatah.SlidingLog, Rate: jatah.Per(50, day),
			Mode: mode}: 50,
		{Name: "two", Rates: []jatah.Rate{jatah.Per(60, day), jatah.Per(100, 7*day)},
			Mode: mode}: 60,
		{Name: "plan", Rate: jatah.Per(10, day), Plans: map[string]jatah.Plan{"pro": {Rate: jatah.Per(100, day)}},
			Mode: mode}: 100,
	}
}

// A half-used key stays half used, and keeps its plan, after an orderly stop of all nodes. All rules share one cluster
// to save time.
func TestEveryRuleOutlivesTheCluster(t *testing.T) {
	t.Parallel()
	for _, mode := range scale.Rows(2, jatah.Auto, jatah.Split, jatah.Strict) {
		for _, together := range []bool{false, true} {
			if together && mode == jatah.Split {
				continue // nobody hands anything over
			}
			limit := daily
			if together == (mode == jatah.Strict) {
				limit.Fallback = jatah.FallbackWait
			}
			name := mode.String() + ", " + limit.Fallback.String()
			if together {
				name += ", all together"
			}
			t.Run(name, func(t *testing.T) {
				stateful(t, limit, 1, func(b *bubble, dir string) {
					b.start(3)
					half(b.t, b, mode, true)
					time.Sleep(9 * time.Second) // escrow is back
					b.stopAll(together)
					b.startAll(0)
					half(b.t, b, mode, false)
				})
			})
		}
	}
}

// half takes the first half of each limit, or the rest, at all nodes in turn.
func half(t *testing.T, b *bubble, mode jatah.Mode, first bool) {
	t.Helper()
	for limit, burst := range dailyRules(mode) {
		var nodes []*jatah.Limiter
		limit.Fallback = b.limit.Fallback
		for _, h := range b.up() {
			l, err := testnode.Define(h.node(), *limit)
			if err == nil && limit.Plans != nil {
				l, err = l.Plan("pro")
			}
			if err != nil {
				t.Fatal(err)
			}
			nodes = append(nodes, l)
		}
		time.Sleep(time.Second) // the records reach their owners
		if first {
			for i := range burst / 2 {
				if d := nodes[i%3].Take(t.Context(), "k", 1); !d.OK {
					t.Fatalf("%s: token %d: %+v", limit.Name, i, d)
				}
			}
			continue
		}
		n := int64(0)
		for range 3 {
			for _, l := range nodes {
				for l.Take(t.Context(), "k", 1).OK {
					n++
				}
			}
			time.Sleep(200 * time.Millisecond)
		}
		least, most := burst/2, burst/2
		if mode == jatah.Split {
			least -= 4 // each share loses its fraction
		}
		if n < least || n > most {
			t.Errorf("%s: %d passed after the restart, want %d to %d", limit.Name, n, least, most)
		}
	}
}

// A node alone restores every rule exactly.
func TestEveryRuleOutlivesOneNode(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "state")
	for _, first := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			node := testnode.Start(t, jatah.Config{Node: "n", StateDir: dir})
			for limit, burst := range dailyRules(jatah.Auto) {
				l := mustLimit(t, node, *limit)
				if limit.Plans != nil {
					var err error
					if l, err = l.Plan("pro"); err != nil {
						t.Fatal(err)
					}
				}
				if d := l.Take(t.Context(), "k", burst/2); !d.OK {
					t.Errorf("%s: first %v: %+v", limit.Name, first, d)
				}
				if d := l.Take(t.Context(), "k", 1); d.OK == !first {
					t.Errorf("%s: one more, first %v: %+v", limit.Name, first, d)
				} else if first {
					l.Refund(t.Context(), "k", 1)
				}
			}
		})
	}
}
