package clustertest

import (
	"context"
	"errors"
	"math"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/substr"
)

// waysToFill make the key "k" full.
var waysToFill = map[string]func(*testing.T, *jatah.Limiter){
	"reset":  func(t *testing.T, l *jatah.Limiter) { l.Reset(t.Context(), "k") },
	"refund": func(t *testing.T, l *jatah.Limiter) { l.Refund(t.Context(), "k", 1000) },
}

func TestAKeyThatIsMadeFullLeavesItsCapacityAtOnce(t *testing.T) {
	for way, fill := range waysToFill {
		inAloneWith(t, jatah.Config{MaxKeys: 1}, func(node *jatah.Node) {
			l := mustLimit(t, node, jatah.Limit{Rate: jatah.PerDay(10)})
			l.Take(t.Context(), "k", 10)
			if d := l.Take(t.Context(), "new", 1); !errors.Is(d.Err, jatah.ErrOverflow) {
				t.Fatalf("without capacity: got %v, want ErrOverflow", d)
			}
			fill(t, l)
			if d := l.Take(t.Context(), "new", 1); !d.OK {
				t.Errorf("after a %s: got %v, want allowed", way, d)
			}
		})
	}
}

func TestDeniedTakesOfOneInstantKeepNoPlaceInTheQueueOfTheParent(t *testing.T) {
	inAloneWith(t, jatah.Config{MaxKeys: 2}, func(node *jatah.Node) {
		parent := mustLimit(t, node,
			jatah.Limit{Name: "all", Rate: jatah.PerHour(1), Algorithm: jatah.LeakyBucket, Queue: 50})
		child := mustLimit(t, node, jatah.Limit{Rate: jatah.PerDay(10), Parent: "all"})
		child.Take(t.Context(), "k", 1)
		for _, key := range []string{"a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "l", "m"} {
			if d := child.Take(t.Context(), key, 1); !errors.Is(d.Err, jatah.ErrOverflow) {
				t.Fatalf("without capacity: got %v, want ErrOverflow", d)
			}
		}
		expect.Equal(t, "the second request in the queue: Delay", parent.Take(t.Context(), "all", 1).Delay, time.Hour)
	})
}

func TestARepeatedDenialNamesTheWaitOfItsOwnPlan(t *testing.T) {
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
	inCluster(t, 1, jatah.Limit{Name: "all", Rate: jatah.PerSecond(10), Mode: jatah.Split}, 0, func(cc *checkedCluster) {
		cc.start(2)
		child := mustLimit(t, cc.hosts[0].node(), jatah.Limit{Rate: jatah.PerSecond(10), Parent: "all"})
		d := child.Take(t.Context(), "k", 6)
		if d.OK || !substr.InOrder(d.String(), "split ... share ... burst") {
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
		expect.Equal(t, "the third request: Delay", l.Take(t.Context(), "k", 1).Delay, 400*time.Millisecond)
	})
}

func TestAGrantDoesNotCountAfterTheKeyWasMadeFull(t *testing.T) {
	ctx := context.Background()
	limit := jatah.Limit{Name: "api", Rate: jatah.PerSecond(100), Burst: 100_000} // too slow for allowances
	for way, fill := range waysToFill {
		inCluster(t, 1, limit, 0, func(cc *checkedCluster) {
			cc.start(3)
			for range 50 {
				for _, h := range cc.hosts {
					h.limiter().Take(ctx, "k", 1)
				}
			}
			fill(cc.t, cc.hosts[0].limiter())
			for _, h := range cc.hosts { // a look reports the escrow of its node
				if st, err := h.limiter().Peek(ctx, "k"); err != nil || st.Remaining != limit.Burst {
					t.Errorf("after a %s, %s sees %d tokens; error %v", way, h.name, st.Remaining, err)
				}
			}
		})
	}
}

func TestManyOpenReservationsOfAQuotaGetAllBack(t *testing.T) {
	inAlone(t, func(node *jatah.Node) {
		l := mustLimit(t, node, jatah.Limit{Rate: jatah.PerDay(1), Burst: 5000})
		var open []jatah.Reservation
		for range 40 {
			long, _ := l.Reserve(t.Context(), "k", 50, 0)
			short, _ := l.Reserve(t.Context(), "k", 5, 0)
			time.Sleep(time.Millisecond)
			short.Commit(t.Context(), 1)
			open = append(open, long)
		}
		l.Refund(t.Context(), "k", 1)
		for _, r := range open {
			r.Commit(t.Context(), 1)
		}
		if st, _ := l.Peek(t.Context(), "k"); math.Abs(st.Balance-(5000-80+1)) > 0.001 {
			t.Errorf("%f tokens are left", st.Balance)
		}
	})
}
