package clustertest

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
)

// These tests cancel a reservation or a plain take after something else has happened to its key.

func TestCancelFollowsAChangeOfTheRate(t *testing.T) {
	slow := jatah.Limit{Rate: jatah.PerDay(1), Burst: 100, Plans: map[string]jatah.Plan{
		"fast": {Rate: jatah.PerSecond(10), Burst: 100}}}
	fast := slow
	fast.Rate = jatah.PerSecond(10)
	for way, speedUp := range map[string]func(*jatah.Node, *jatah.Limiter) *jatah.Limiter{
		"plan": func(_ *jatah.Node, l *jatah.Limiter) *jatah.Limiter {
			plan(t, l, "fast").Take(t.Context(), "k", 1)
			return plan(t, l, "fast")
		},
		"definition": func(node *jatah.Node, l *jatah.Limiter) *jatah.Limiter {
			l.Take(t.Context(), "k", 1)
			return mustLimit(t, node, fast)
		},
	} {
		inAlone(t, func(node *jatah.Node) {
			l := mustLimit(t, node, slow)
			r, _ := l.Reserve(t.Context(), "k", 50, 0)
			if way != "plan" { // a change of plan may come in the same instant
				time.Sleep(time.Millisecond)
			}
			faster := speedUp(node, l)
			time.Sleep(3 * time.Second) // 30 of the 50 tokens refill
			faster.Take(t.Context(), "k", 79)
			mustLimit(t, node, slow)
			time.Sleep(time.Millisecond)
			if d := r.Cancel(t.Context()).Decisions[0]; d.Remaining != 19 && d.Remaining != 20 {
				t.Errorf("after a faster %s: %v, want 20 left", way, d)
			}
		})
	}
}

func TestCancelGivesNothingBackThatHasRefilledUnderAnEarlierLimit(t *testing.T) {
	inAlone(t, func(node *jatah.Node) {
		r, _ := mustLimit(t, node, jatah.Limit{Rate: jatah.PerSecond(10)}).Reserve(t.Context(), "k", 10, 0)
		time.Sleep(time.Minute)
		mustLimit(t, node, jatah.Limit{Rate: jatah.PerDay(10)}).Take(t.Context(), "k", 10)
		if d := r.Cancel(t.Context()).Decisions[0]; d.Remaining != 0 {
			t.Error(d)
		}
	})
}

func TestRefundAndCancelDoNotGiveTheSameTokensBack(t *testing.T) {
	for _, pause := range []time.Duration{0, time.Millisecond} {
		inAlone(t, func(node *jatah.Node) {
			l := mustLimit(t, node, jatah.Limit{Rate: jatah.PerDay(10)})
			cancel := takeToCancel(t.Context(), l, "k", 10)
			time.Sleep(pause)
			l.Refund(t.Context(), "k", 4)
			l.Take(t.Context(), "k", 4)
			time.Sleep(time.Second)
			if d := cancel(); d.Remaining != 6 {
				t.Errorf("with a pause of %v: %v, want 6 left", pause, d)
			}
		})
	}
}

func TestCancelKnowsOfAResetAfterTheKeyHasLostItsRoom(t *testing.T) {
	for way, fill := range waysToFill {
		withRoomFor(t, 1, func(node *jatah.Node) {
			l := mustLimit(t, node, jatah.Limit{Rate: jatah.PerDay(10)})
			before := takeToCancel(t.Context(), l, "k", 10)
			time.Sleep(time.Second)
			fill(t, l)
			other := takeToCancel(t.Context(), l, "other", 1)
			other()
			time.Sleep(time.Second)
			after := takeToCancel(t.Context(), l, "k", 10)
			if d := before(); d.Remaining != 0 {
				t.Errorf("%s: the older take gave %d tokens back", way, d.Remaining)
			}
			if d := after(); d.Remaining != 10 {
				t.Errorf("%s: the newer take gave %d tokens back", way, d.Remaining)
			}
		})
	}
}

// The first refund lets the second reservation refill 40 s sooner. The record has no room for all later refunds.
func TestCancelAfterManyRefundsGivesNothingBackThatHasRefilled(t *testing.T) {
	for _, refunds := range []int{1, 7, 30} {
		t.Run(fmt.Sprint(refunds), func(t *testing.T) {
			inAlone(t, func(node *jatah.Node) {
				l := mustLimit(t, node, jatah.Limit{Rate: jatah.PerSecond(1), Burst: 200})
				first, _ := l.Reserve(t.Context(), "k", 40, 0)
				second, _ := l.Reserve(t.Context(), "k", 40, 0)
				first.Cancel(t.Context())
				time.Sleep(50 * time.Second)
				l.Take(t.Context(), "k", 100)
				for range refunds {
					r, _ := l.Reserve(t.Context(), "k", 2, 0)
					time.Sleep(time.Millisecond)
					r.Commit(t.Context(), 1)
				}
				if d := second.Cancel(t.Context()).Decisions[0]; d.Remaining != int64(100-refunds) {
					t.Errorf("%v, want %d left", d, 100-refunds)
				}
			})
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

func TestRefundAndCancelDoNotFillAFasterBucketTwice(t *testing.T) {
	inAlone(t, func(node *jatah.Node) {
		l := mustLimit(t, node, jatah.Limit{Rates: []jatah.Rate{jatah.PerHour(10), jatah.PerDay(100)}})
		l.Take(t.Context(), "k", 10)
		time.Sleep(time.Hour)
		cancel := takeToCancel(t.Context(), l, "k", 10)
		l.Refund(t.Context(), "k", 4)
		l.Take(t.Context(), "k", 4)
		time.Sleep(time.Second)
		if d := cancel(); d.Remaining > 6 {
			t.Errorf("%v, want at most 6 left", d)
		}
	})
}
