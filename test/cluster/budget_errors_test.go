package clustertest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

func TestAForgedReservationChangesNothing(t *testing.T) {
	var foreign string
	withBudgets(t, 1, func(c budgets) { foreign = c.reserve(1, "team", "k", 400, 0) })
	withBudgets(t, 3, func(c budgets) {
		id := c.reserve(1, "team", "k", 400, 0)
		c.reserve(1, "team", "other", 100, 0)
		bad := map[string]string{"empty": "", "cut": id[:len(id)-2], "of another cluster": foreign}
		for name, forge := range map[string]func(*hybrid.ReservationID){
			"nonce":         func(t *hybrid.ReservationID) { t.Nonce++ },
			"signatures":    func(t *hybrid.ReservationID) { t.Signatures = []uint64{1, 2} },
			"no signatures": func(t *hybrid.ReservationID) { t.Signatures = []uint64{0, 0} },
			"key":           func(t *hybrid.ReservationID) { t.Takes[0].Key = "other" },
			"limit":         func(t *hybrid.ReservationID) { t.Takes[0].Limit = "calls" },
			"no limit":      func(t *hybrid.ReservationID) { t.Takes[0].Limit = "nothing" },
			"plan":          func(t *hybrid.ReservationID) { t.Takes[0].Quota.Plan = "pro" },
			"estimate":      func(t *hybrid.ReservationID) { t.Takes[0].Cost = 500 },
			"parent": func(t *hybrid.ReservationID) {
				t.Takes[0].Parents, t.Signatures = nil, t.Signatures[:1]
			},
		} {
			forged, _ := hybrid.ParseReservationID(id)
			forge(forged)
			bad[name] = forged.String()
		}
		for name, id := range bad {
			want := jatah.ErrUnknownReservation
			if name == "no limit" { // only an owner could tell it from a limit that is missing for a moment
				want = jatah.ErrUnknownLimit
			}
			expect.Is(t, "Commit of the forged ID "+name, c.commit(2, id, 10).Err, want)
		}
		c.want("team", "k", 0, 400)
		c.want("budget", "budget", 0, 500)
		c.want("calls", "k", 0, 0)
	})
}

func TestAReservationWithoutASealNeedsADryRun(t *testing.T) {
	inAlone(t, func(node *jatah.Node) {
		ctx := context.Background()
		l := mustLimit(t, node, jatah.Limit{Rate: jatah.PerDay(10), DryRun: true})
		r, _ := l.Reserve(ctx, "k", 11, 0)
		if s := r.Commit(ctx, 5); s.Err != nil {
			t.Errorf("in dry run: %+v", s)
		}
		mustLimit(t, node, jatah.Limit{Rate: jatah.PerDay(10)})
		expect.Is(t, "after the dry run", r.Commit(ctx, 5).Err, jatah.ErrUnknownReservation)
		wantLeft(t, l, "k", 10)
	})
}

func TestWrongReservations(t *testing.T) {
	inAlone(t, func(node *jatah.Node) {
		ctx, rate := context.Background(), jatah.PerDay(10)
		l := mustLimit(t, node, jatah.Limit{Rate: rate})
		split := mustLimit(t, node, jatah.Limit{Name: "split", Rate: rate, Mode: jatah.Split, DryRun: true})
		permits := mustLimit(t, node, jatah.Limit{Name: "permits", Algorithm: jatah.Concurrency, Max: 1})
		for i, row := range []struct {
			l   *jatah.Limiter
			ttl time.Duration
		}{{l, -1}, {l, hybrid.MaxReservationTTL + 1}, {split, 0}, {permits, 0}} {
			if _, d := row.l.Reserve(ctx, "k", 1, row.ttl); d.OK || !errors.Is(d.Err, jatah.ErrInvalid) {
				t.Errorf("row %d: %v", i, d)
			}
		}
		if _, result := node.ReserveAll(ctx, 0, nil); !errors.Is(result.Err, jatah.ErrInvalid) {
			t.Errorf("no request: got %+v, want ErrInvalid", result)
		}
		none, d := l.Reserve(ctx, "k", 11, 0)
		if d.RetryAfter != jatah.Never || !errors.Is(none.Cancel(ctx).Err, jatah.ErrUnknownReservation) {
			t.Errorf("above the burst: %v", d)
		}
	})
}

func TestAKeyThatMayTakeNothingIsStillSettled(t *testing.T) {
	inAlone(t, func(node *jatah.Node) {
		ctx := context.Background()
		l := mustLimit(t, node, jatah.Limit{Rate: jatah.PerDay(100)})
		first, _ := l.Reserve(ctx, "k", 40, 0)
		second, _ := l.Reserve(ctx, "k", 40, 0)
		setOverride(t, node, "api", jatah.Override{Key: "k", Block: true})
		if _, d := l.Reserve(ctx, "k", 1, 0); d.OK || !d.Blocked {
			t.Errorf("a blocked key: %v", d)
		}
		if s := first.Commit(ctx, 10); s.Err != nil || s.Decisions[0].Remaining != 50 {
			t.Errorf("a blocked key: %+v", s)
		}
		mustLimit(t, node, jatah.Limit{Rate: jatah.PerDay(0)})
		if s := second.Commit(ctx, 50); s.Err != nil || !s.Decisions[0].OK {
			t.Errorf("a rate of 0: %+v", s)
		}
	})
}
