package cluster_test

import (
	"context"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/checked"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// waysBack give the only token of a key back.
var waysBack = map[string]func(*jatah.Limiter, string){
	"reset":  func(l *jatah.Limiter, key string) { l.Reset(context.Background(), key) },
	"refund": func(l *jatah.Limiter, key string) { l.Refund(context.Background(), key, 1) },
}

// forEachPair plays a story for each node that gives a token back, and each node that is denied before.
func forEachPair(t *testing.T, story func(cc *checked.Cluster, denied *jatah.Limiter, key string, giveBack func())) {
	for name, back := range waysBack {
		for _, mode := range scale.Rows(1, jatah.Auto, jatah.Strict) {
			t.Run(name+"/"+mode.String(), func(t *testing.T) {
				checked.Run(t, limittest.Slow(1, mode, jatah.FallbackShare), 0, func(cc *checked.Cluster) {
					cc.Start(3)
					for _, giver := range cc.Hosts {
						for _, denied := range cc.Hosts {
							key := giver.Name + denied.Name
							giver.Limiter().Take(context.Background(), key, 1)
							story(cc, denied.Limiter(), key, func() { back(giver.Limiter(), key) })
						}
					}
				})
			})
		}
	}
}

func TestNoNodeRepeatsADenialAfterTokensCameBack(t *testing.T) {
	t.Parallel()
	forEachPair(t, func(cc *checked.Cluster, l *jatah.Limiter, key string, giveBack func()) {
		testnode.RouteTo(cc.T, l).Send(key, 40, 0)
		giveBack()
		limittest.WantOK(cc.T, "a take of "+key, l.Take(cc.T.Context(), key, 1))
	})
}

func TestWaitersAtAllNodesHearThatTokensCameBack(t *testing.T) {
	t.Parallel()
	forEachPair(t, func(cc *checked.Cluster, l *jatah.Limiter, key string, giveBack func()) {
		passed := make(chan error, 1)
		go func() {
			err := l.Wait(cc.T.Context(), key, 1).Err
			passed <- err
		}()
		time.Sleep(500 * time.Millisecond)
		giveBack()
		select {
		case err := <-passed:
			expect.Is(cc.T, "Wait for "+key, err, nil)
		case <-time.After(20 * time.Millisecond):
			cc.T.Errorf("%s: the request still waits", key)
		}
	})
}

func TestTheFallbackNamesNoOldWaitAfterAReset(t *testing.T) {
	withChecked(t, 3, limittest.Slow(3, jatah.Strict, jatah.FallbackShare), 0, func(cc *checked.Cluster) {
		owner := cc.Owner("k")
		l := cc.Others(owner)[0].Limiter()
		limittest.Drain(l, "k")
		must(t, owner.Limiter().Reset(context.Background(), "k"))
		owner.Die()
		limittest.WantOK(t, "a take without the owner", l.Take(context.Background(), "k", 1))
	})
}

func TestAResetFillsTheShareOfEachNode(t *testing.T) {
	withChecked(t, 3, limittest.Slow(9, jatah.Split, jatah.FallbackShare), 0, func(cc *checked.Cluster) {
		for _, resetter := range cc.Hosts {
			for _, h := range cc.Hosts {
				testnode.RouteTo(cc.T, h.Limiter()).Send("k", 40, 0)
			}
			must(t, resetter.Limiter().Reset(cc.T.Context(), "k"))
			for _, h := range cc.Hosts {
				if d := h.Limiter().Take(cc.T.Context(), "k", 3); !d.OK || d.Remaining != 0 {
					t.Errorf("%s, after a reset at %s: %v", h.Name, resetter.Name, d)
				}
			}
		}
	})
}
