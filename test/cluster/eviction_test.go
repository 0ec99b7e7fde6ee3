package clustertest

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/node"
)

// In each round, the goroutines of the bubble run in parallel and replace all keys of the last round.
func TestFullKeysFreeCapacityForConcurrentCallers(t *testing.T) {
	const callers, keys = 8, 500
	inAloneWith(t, jatah.Config{MaxKeys: callers * keys}, func(node *jatah.Node) {
		l := mustLimit(t, node, jatah.Limit{Rate: jatah.PerSecond(1000)})
		var denied atomic.Int64
		for round := range 20 {
			var all sync.WaitGroup
			for caller := range callers {
				all.Go(func() {
					for i := range keys {
						if !l.Take(t.Context(), fmt.Sprint(round, caller, i), 1).OK {
							denied.Add(1)
						}
					}
				})
			}
			all.Wait()
			time.Sleep(2 * time.Millisecond)
		}
		if n := denied.Load(); n > 0 {
			t.Errorf("%d new keys found no capacity", n)
		}
	})
}

func TestAKeyFreesCapacityAsSoonAsItIsFull(t *testing.T) {
	inAloneWith(t, jatah.Config{MaxKeys: 1}, func(node *jatah.Node) {
		l := mustLimit(t, node, jatah.Limit{Rate: jatah.PerSecond(10_000)})
		l.Take(t.Context(), "first", 1)
		if d := l.Take(t.Context(), "second", 1); d.OK {
			t.Fatal("a second key has found capacity")
		}
		time.Sleep(100 * time.Microsecond)
		wantOK(t, "a second key when the first is full", l.Take(t.Context(), "second", 1))
	})
}

func TestFullKeysFreeCapacityForPermits(t *testing.T) {
	inAloneWith(t, jatah.Config{MaxMemory: node.MinMemory}, func(node *jatah.Node) {
		l := mustLimit(t, node, jatah.Limit{Rate: jatah.PerSecond(1)})
		permits := mustLimit(t, node, jatah.Limit{Name: "jobs", Algorithm: jatah.Concurrency, Max: 1000})
		long := strings.Repeat("x", 1000)
		permits.Acquire(t.Context(), long, 0)
		for i := range 10_000 {
			l.Take(t.Context(), fmt.Sprint(long, i), 1)
		}
		time.Sleep(time.Second)
		for i := range 900 {
			if _, d := permits.Acquire(t.Context(), long, 0); !d.OK {
				t.Fatalf("permit %d: got %v, want allowed", i, d)
			}
		}
	})
}
