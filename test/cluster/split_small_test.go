package clustertest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestSplitServesItsRateWithFewerTokensThanNodes(t *testing.T) {
	limit := jatah.Limit{Name: "api", Rate: jatah.PerSecond(300), Mode: jatah.Split,
		Overrides: []jatah.Override{{Key: "small", Rate: jatah.PerSecond(30), Burst: 1}}}
	inBubble(t, 1, limit, 0, func(b *bubble) {
		b.start(3)
		for _, name := range []string{"api", "30/s,burst=1,mode=split"} {
			take := func(turn int) jatah.Decision {
				return limiterAt(b.hosts[turn%3].node(), name).Take(context.Background(), "small", 1)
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
	inBubble(t, 1, jatah.Limit{Name: "api", Rate: jatah.PerHour(2), Mode: jatah.Split}, 0, func(b *bubble) {
		b.start(3)
		for nodes, want := range []jatah.Source{jatah.SourceOwner, jatah.SourceLocal} {
			for _, h := range b.up() {
				if d := h.limiter().Take(context.Background(), fmt.Sprint(nodes, h.name), 1); !d.OK || d.Source != want {
					t.Errorf("%s of %d nodes: %v by %v, want %v", h.name, len(b.up()), d, d.Source, want)
				}
			}
			b.hosts[2].leave()
			b.together(time.Minute, 2)
		}
	})
}

func TestSplitGivesFewerPermitsThanNodesAtEachNode(t *testing.T) {
	inBubble(t, 1, jatah.Limit{Name: "api", Algorithm: jatah.Concurrency, Max: 1, Mode: jatah.Split}, 0,
		func(b *bubble) {
			b.start(3)
			for _, h := range b.hosts {
				p, d := h.limiter().Acquire(context.Background(), "k", 0)
				if err := p.Release(context.Background()); !d.OK || err != nil {
					t.Errorf("%s: %v, release: %v", h.name, d, err)
				}
			}
		})
}

func TestSplitSaysWhyACostWithinTheBurstNeverPasses(t *testing.T) {
	inBubble(t, 1, jatah.Limit{Name: "api", Rate: jatah.PerSecond(10), Mode: jatah.Split}, 0, func(b *bubble) {
		b.start(3)
		l := b.hosts[0].limiter()
		if d := l.Take(context.Background(), "k", 5); d.RetryAfter != jatah.Never || !strings.Contains(d.String(), "share") {
			t.Errorf("got %v, want a permanent denial that names the share", d)
		}
		err := l.Wait(context.Background(), "k", 5).Err
		expect.ErrorSays(t, "Wait", err, jatah.ErrImpossible, "share")
	})
}
