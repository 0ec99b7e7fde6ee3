package clustertest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func TestSplitServesItsRateWithFewerTokensThanNodes(t *testing.T) {
	limit := jatah.Limit{Name: "api", Rate: jatah.PerSecond(300), Mode: jatah.Split,
		Overrides: []jatah.Override{{Key: "small", Rate: jatah.PerSecond(30), Burst: 1}}}
	inCluster(t, 1, limit, 0, func(cc *checkedCluster) {
		cc.start(3)
		for _, name := range []string{"api", "30/s,burst=1,mode=split"} {
			take := func(turn int) jatah.Decision {
				return limiterAt(cc.hosts[turn%3].node(), name).Take(context.Background(), "small", 1)
			}
			for turn := range 60 {
				if d := take(turn); !d.OK {
					t.Fatalf("%s, request %d within the limit: got %v, want allowed", name, turn, d)
				}
				if take(turn + 1).OK {
					t.Fatalf("%s, request %d: two have passed at once, with a burst of 1", name, turn)
				}
				time.Sleep(time.Second / 30)
			}
		}
	})
}

func TestSplitHasSharesAgainWhenNodesLeave(t *testing.T) {
	inCluster(t, 1, jatah.Limit{Name: "api", Rate: jatah.PerHour(2), Mode: jatah.Split}, 0, func(cc *checkedCluster) {
		cc.start(3)
		for nodes, want := range []jatah.Source{jatah.SourceOwner, jatah.SourceLocal} {
			for _, h := range cc.up() {
				if d := h.limiter().Take(context.Background(), fmt.Sprint(nodes, h.name), 1); !d.OK || d.Source != want {
					t.Errorf("%s of %d nodes: %v by %v, want %v", h.name, len(cc.up()), d, d.Source, want)
				}
			}
			cc.hosts[2].leave()
			cc.together(time.Minute, 2)
		}
	})
}

func TestSplitSaysWhyACostWithinTheBurstNeverPasses(t *testing.T) {
	inCluster(t, 1, jatah.Limit{Name: "api", Rate: jatah.PerSecond(10), Mode: jatah.Split}, 0, func(cc *checkedCluster) {
		cc.start(3)
		l := cc.hosts[0].limiter()
		if d := l.Take(context.Background(), "k", 5); d.RetryAfter != jatah.Never || !strings.Contains(d.String(), "share") {
			t.Errorf("got %v, want a permanent denial that names the share", d)
		}
		err := l.Wait(context.Background(), "k", 5).Err
		expect.ErrorSays(t, "Wait", err, jatah.ErrImpossible, "share")
	})
}

// A limit leaves mode split and changes its algorithm at once, while keys are in use: the node goes on.
func TestLimitLeavesSplitWithAnotherAlgorithm(t *testing.T) {
	first := slow(30, jatah.Split, jatah.FallbackShare)
	first.Algorithm = jatah.FixedWindow
	first.Rate, first.Burst = jatah.PerDay(30), 0
	inCluster(t, scale.FirstSeed(), first, 1, func(cc *checkedCluster) {
		cc.start(2)
		l := cc.hosts[0].life.Load()
		if n := cc.hosts[0].takes(cc.keys[0], 5); n != 5 {
			cc.t.Fatalf("%d of 5 pass", n)
		}
		for _, next := range []jatah.Limit{slow(30, jatah.Auto, jatah.FallbackShare), first,
			slow(30, jatah.Strict, jatah.FallbackShare)} {
			testnode.Limit(cc.t, l.node, next)
			if d := l.lim.Take(cc.t.Context(), cc.keys[0], 1); !d.OK {
				cc.t.Errorf("in mode %v: got %v, want allowed", next.Mode, d)
			}
		}
	})
}
