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
				expect.Has(t, what, d, expect.Values{"OK": false, "Err": jatah.ErrClosed})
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
