package clustertest

import (
	"context"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// waysBack give the only token of a key back.
var waysBack = map[string]func(*jatah.Limiter, string){
	"reset":  func(l *jatah.Limiter, key string) { l.Reset(context.Background(), key) },
	"refund": func(l *jatah.Limiter, key string) { l.Refund(context.Background(), key, 1) },
}

// forEachPair plays a story for each node that gives a token back, and each node that is denied before.
func forEachPair(t *testing.T, story func(cc *checkedCluster, denied *jatah.Limiter, key string, giveBack func())) {
	for name, back := range waysBack {
		for _, mode := range scale.Rows(1, jatah.Auto, jatah.Strict) {
			t.Run(name+"/"+mode.String(), func(t *testing.T) {
				inCluster(t, 1, slow(1, mode, jatah.FallbackShare), 0, func(cc *checkedCluster) {
					cc.start(3)
					for _, giver := range cc.hosts {
						for _, denied := range cc.hosts {
							key := giver.name + denied.name
							giver.limiter().Take(context.Background(), key, 1)
							story(cc, denied.limiter(), key, func() { back(giver.limiter(), key) })
						}
					}
				})
			})
		}
	}
}

func TestNoNodeRepeatsADenialAfterTokensCameBack(t *testing.T) {
	forEachPair(t, func(cc *checkedCluster, l *jatah.Limiter, key string, giveBack func()) {
		for range 40 {
			l.Take(cc.t.Context(), key, 1)
		}
		giveBack()
		wantOK(cc.t, "a take of "+key, l.Take(cc.t.Context(), key, 1))
	})
}

func TestWaitersAtAllNodesHearThatTokensCameBack(t *testing.T) {
	forEachPair(t, func(cc *checkedCluster, l *jatah.Limiter, key string, giveBack func()) {
		passed := make(chan error, 1)
		go func() {
			err := l.Wait(cc.t.Context(), key, 1).Err
			passed <- err
		}()
		time.Sleep(500 * time.Millisecond)
		giveBack()
		select {
		case err := <-passed:
			expect.Is(cc.t, "Wait for "+key, err, nil)
		case <-time.After(20 * time.Millisecond):
			cc.t.Errorf("%s: the request still waits", key)
		}
	})
}

// The queue of a key denies a new waiter by the last denial of its head.
func TestAQueueNamesNoOldWaitAfterAReset(t *testing.T) {
	for _, emptied := range []string{"api", "all"} {
		inAlone(t, func(node *jatah.Node) {
			mustLimit(t, node, jatah.Limit{Name: "all", Rate: jatah.PerDay(10)})
			l := mustLimit(t, node, jatah.Limit{Rate: jatah.PerDay(5), Parent: "all"})
			l.Take(context.Background(), "api", 1)
			tight, _ := node.Lookup(emptied)
			drain(tight, emptied)
			go l.Wait(context.Background(), "api", 1)
			time.Sleep(10 * time.Millisecond)
			if err := tight.Reset(context.Background(), emptied); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
			defer cancel()
			if err := l.Wait(ctx, "api", 1).Err; err != nil {
				t.Errorf("after a reset of %s: %v", emptied, err)
			}
		})
	}
}

func TestTheFallbackNamesNoOldWaitAfterAReset(t *testing.T) {
	inCluster(t, 1, slow(3, jatah.Strict, jatah.FallbackShare), 0, func(cc *checkedCluster) {
		cc.start(3)
		owner := cc.owner("k")
		l := cc.others(owner)[0].limiter()
		drain(l, "k")
		if err := owner.limiter().Reset(context.Background(), "k"); err != nil {
			t.Fatal(err)
		}
		owner.die()
		wantOK(t, "a take without the owner", l.Take(context.Background(), "k", 1))
	})
}

func TestAResetFillsTheShareOfEachNode(t *testing.T) {
	inCluster(t, 1, slow(9, jatah.Split, jatah.FallbackShare), 0, func(cc *checkedCluster) {
		cc.start(3)
		for _, resetter := range cc.hosts {
			for _, h := range cc.hosts {
				for range 40 {
					h.limiter().Take(cc.t.Context(), "k", 1)
				}
			}
			if err := resetter.limiter().Reset(cc.t.Context(), "k"); err != nil {
				t.Fatal(err)
			}
			for _, h := range cc.hosts {
				if d := h.limiter().Take(cc.t.Context(), "k", 3); !d.OK || d.Remaining != 0 {
					t.Errorf("%s, after a reset at %s: %v", h.name, resetter.name, d)
				}
			}
		}
	})
}
