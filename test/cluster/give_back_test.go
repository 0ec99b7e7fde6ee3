package clustertest

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/facts"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// withRoomFor runs f with a node alone that has room for so many keys.
func withRoomFor(t *testing.T, keys int, f func(node *jatah.Node)) {
	synctest.Test(t, func(t *testing.T) {
		node := testnode.Start(t, jatah.Config{MaxKeys: keys})
		f(node)
	})
}

// waysToFill make the key "k" full.
var waysToFill = map[string]func(*testing.T, *jatah.Limiter){
	"reset":  func(t *testing.T, l *jatah.Limiter) { l.Reset(t.Context(), "k") },
	"refund": func(t *testing.T, l *jatah.Limiter) { l.Refund(t.Context(), "k", 10) },
}

func TestCancelGivesNothingBackThatHasComeBackAlready(t *testing.T) {
	for way, fill := range waysToFill {
		for _, algorithm := range []string{jatah.TokenBucket, jatah.FixedWindow, jatah.SlidingWindow} {
			inAlone(t, func(node *jatah.Node) {
				l := mustLimit(t, node, jatah.Limit{Rate: jatah.PerDay(10), Algorithm: algorithm})
				before := takeToCancel(t.Context(), l, "k", 10)
				time.Sleep(time.Second)
				fill(t, l)
				time.Sleep(time.Minute) // the record of the full key must stay
				after := takeToCancel(t.Context(), l, "k", 10)
				if d := before(); d.Remaining != 0 {
					t.Errorf("%s, %s: the older take gave %d tokens back", algorithm, way, d.Remaining)
				}
				if d := after(); d.Remaining != 10 {
					t.Errorf("%s, %s: the newer take gave %d tokens back", algorithm, way, d.Remaining)
				}
			})
		}
	}
}

func TestAKeyThatIsMadeFullLeavesItsRoomAtOnce(t *testing.T) {
	for way, fill := range waysToFill {
		withRoomFor(t, 1, func(node *jatah.Node) {
			l := mustLimit(t, node, jatah.Limit{Rate: jatah.PerDay(10)})
			l.Take(t.Context(), "k", 10)
			if d := l.Take(t.Context(), "new", 1); !errors.Is(d.Err, jatah.ErrOverflow) {
				t.Fatalf("without room: %v", d)
			}
			fill(t, l)
			if d := l.Take(t.Context(), "new", 1); !d.OK {
				t.Errorf("after a %s: %v", way, d)
			}
		})
	}
}

func TestRefusedTakesOfOneInstantKeepNoPlaceInTheQueueOfTheParent(t *testing.T) {
	withRoomFor(t, 2, func(node *jatah.Node) {
		parent := mustLimit(t, node,
			jatah.Limit{Name: "all", Rate: jatah.PerHour(1), Algorithm: jatah.LeakyBucket, Queue: 50})
		child := mustLimit(t, node, jatah.Limit{Rate: jatah.PerDay(10), Parent: "all"})
		child.Take(t.Context(), "k", 1)
		for _, key := range []string{"a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "l", "m"} {
			if d := child.Take(t.Context(), key, 1); !errors.Is(d.Err, jatah.ErrOverflow) {
				t.Fatalf("without room: %v", d)
			}
		}
		if d := parent.Take(t.Context(), "all", 1); d.Delay != time.Hour {
			t.Errorf("the second request in the queue: %v", d)
		}
	})
}

func TestARepeatedRefusalNamesTheWaitOfItsOwnPlan(t *testing.T) {
	inAlone(t, func(node *jatah.Node) {
		slow := mustLimit(t, node, jatah.Limit{Rate: jatah.PerHour(1), Algorithm: jatah.LeakyBucket, Queue: 1,
			Plans: map[string]jatah.Plan{"fast": {Rate: jatah.PerMinute(1)}}})
		for range 100 { // the key gets busy
			plan(t, slow, "fast").Take(t.Context(), "k", 2)
			time.Sleep(5 * time.Millisecond)
		}
		for _, cost := range []int64{2, 1} {
			if d := slow.Take(t.Context(), "k", cost); d.RetryAfter.Round(time.Minute) != time.Duration(cost)*time.Hour {
				t.Errorf("a cost of %d: %v", cost, d)
			}
		}
	})
}

func TestAParentInModeSplitSaysWhyACostNeverPasses(t *testing.T) {
	inBubble(t, 1, jatah.Limit{Name: "all", Rate: jatah.PerSecond(10), Mode: jatah.Split}, 0, func(b *bubble) {
		b.start(2)
		child := mustLimit(t, b.hosts[0].node(), jatah.Limit{Rate: jatah.PerSecond(10), Parent: "all"})
		d := child.Take(t.Context(), "k", 6)
		if d.OK || !facts.In(d.String(), "split ... share ... burst") {
			t.Errorf("6 of a share of 5: %v", d)
		}
	})
}

func TestCancelOfARequestThatHasDepartedFreesNoOtherPlace(t *testing.T) {
	inAlone(t, func(node *jatah.Node) {
		l := mustLimit(t, node, jatah.Limit{Rate: jatah.PerSecond(1), Algorithm: jatah.LeakyBucket, Queue: 5})
		first, _ := l.Reserve(t.Context(), "k", 1, 0)
		l.Take(t.Context(), "k", 1) // departs after 1 s
		time.Sleep(1600 * time.Millisecond)
		first.Cancel(t.Context())
		if d := l.Take(t.Context(), "k", 1); d.Delay != 400*time.Millisecond {
			t.Errorf("the third request: %v", d)
		}
	})
}

func TestGrantedCreditDoesNotCountAfterTheKeyWasMadeFull(t *testing.T) {
	ctx := context.Background()
	limit := jatah.Limit{Name: "api", Rate: jatah.PerSecond(100), Burst: 100_000} // too slow for standing credit
	for way, fill := range map[string]func(*jatah.Limiter){
		"reset":  func(l *jatah.Limiter) { l.Reset(ctx, "k") },
		"refund": func(l *jatah.Limiter) { l.Refund(ctx, "k", 1000) },
	} {
		inBubble(t, 1, limit, 0, func(b *bubble) {
			b.start(3)
			for range 50 {
				for _, h := range b.hosts {
					h.life.Load().lim.Take(ctx, "k", 1)
				}
			}
			fill(b.hosts[0].life.Load().lim)
			for _, h := range b.hosts { // a look reports the credit of its node
				if st, err := h.life.Load().lim.Peek(ctx, "k"); err != nil || st.Remaining != limit.Burst {
					t.Errorf("after a %s, %s sees %d tokens; error %v", way, h.name, st.Remaining, err)
				}
			}
		})
	}
}

func TestRefundAndCancelGiveNoTokenOfAWindowBackTwice(t *testing.T) {
	day, twoRates := jatah.PerDay(20), []jatah.Rate{jatah.PerHour(20), jatah.PerDay(100)}
	for name, limit := range map[string]jatah.Limit{
		"fixed":     {Algorithm: jatah.FixedWindow, Rate: day},
		"sliding":   {Algorithm: jatah.SlidingWindow, Rate: day},
		"log":       {Algorithm: jatah.SlidingLog, Rate: day},
		"two rates": {Algorithm: jatah.FixedWindow, Rates: twoRates},
	} {
		t.Run(name, func(t *testing.T) {
			inAlone(t, func(node *jatah.Node) {
				ctx, l := t.Context(), mustLimit(t, node, limit)
				first := takeToCancel(ctx, l, "k", 5)
				second := takeToCancel(ctx, l, "k", 5)
				time.Sleep(time.Second)
				l.Refund(ctx, "k", 3)
				time.Sleep(time.Second)
				l.Take(ctx, "k", 6)
				second()
				first()
				wantRemaining(t, l, "k", 14)
			})
		})
	}
}

func wantRemaining(t *testing.T, l *jatah.Limiter, key string, want int64) {
	t.Helper()
	if st, err := l.Peek(t.Context(), key); err != nil || st.Remaining != want {
		t.Errorf("%d tokens are left, error %v; want %d", st.Remaining, err, want)
	}
}
