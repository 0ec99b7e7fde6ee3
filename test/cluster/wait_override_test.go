package clustertest

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/spec"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestWaitFollowsOverrides(t *testing.T) {
	const later = 30 * time.Millisecond
	block, raise := spec.Override{Key: "k", Block: true}, spec.Override{Prefix: "k", Rate: jatah.PerHour(5)}
	blockFor := func(d time.Duration) []spec.Override {
		return []spec.Override{{Key: "k", Block: true, Until: time.Now().Add(d)}}
	}
	alone(t, perHour("api", 2), func(t *testing.T, n *jatah.Node, l *jatah.Limiter) {
		limit, _ := internalNode(n).Engine().Lookup("api")
		waits := func(what string, want time.Duration, wantErr error) {
			t.Helper()
			begin := time.Now()
			err := l.Wait(t.Context(), "k", 1).Err
			expect.Is(t, what, err, wantErr)
			expect.InRange(t, what+": wait", time.Since(begin), want, want+time.Millisecond)
		}
		limit.SetOverrides([]spec.Override{block}, nil)
		waits("a block without an end", 0, jatah.ErrImpossible)

		limit.SetOverrides(blockFor(time.Minute), nil)
		waits("a block that ends", time.Minute, nil)

		limit.SetOverrides(blockFor(time.Hour), nil)
		time.AfterFunc(later, func() { limit.SetOverrides(nil, []spec.Override{block}) })
		waits("a block that is removed", later, nil)

		time.AfterFunc(later, func() { limit.SetOverrides([]spec.Override{raise}, nil) })
		waits("a raise", later, nil)
		if got := internal(l).LimitFor("k"); got.Burst != 5 || got.Plan != "" {
			t.Errorf("LimitFor lacks the raise: %+v", got)
		}
	})
}

func TestWaitOutlastsAnOverrideThatAdmitsNothing(t *testing.T) {
	alone(t, perHour("api", 2), func(t *testing.T, n *jatah.Node, l *jatah.Limiter) {
		end := time.Now().Add(time.Minute)
		nothing := jatah.Override{Key: "k", Rate: jatah.PerDay(0), Until: end}
		setOverride(t, n, "api", nothing)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		var waiters sync.WaitGroup
		for range 2 { // the second one joins a queue
			waiters.Go(func() {
				err := l.Wait(ctx, "k", 1).Err
				expect.Is(t, "Wait", err, nil)
				expect.InRange(t, "wait after the end of the override", time.Since(end), 0, time.Millisecond)
			})
			synctest.Wait()
		}
		waiters.Wait()
	})
}
