package client_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/client"
)

var budget = jatah.Limit{Name: "budget", Algorithm: jatah.AnchoredWindow, Rate: jatah.Per(1000, 24*time.Hour)}

func wantUse(t *testing.T, c *client.Client, spent, held int64) {
	t.Helper()
	if s, err := c.Limiter("budget").Peek(t.Context(), client.Key{"u1"}); s.Spent != spent || s.Held != held {
		t.Errorf("%+v, %v; want %d spent and %d held", s, err, spent, held)
	}
}

func TestAReservationIsSettledOnceAlsoByItsID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := cluster(t, client.Config{}, budget)
		ctx, key := t.Context(), client.Key{"u1"}
		r, d := c.Limiter("budget").Reserve(ctx, key, 400, time.Minute)
		if d.Err != nil || d.Remaining != 600 {
			t.Fatal(d)
		}
		wantUse(t, c, 0, 400)
		denied, d := c.Limiter("budget").Reserve(ctx, key, 601, 0)
		if d.Err != nil || d.OK || denied.ID() != "" {
			t.Error(denied, d)
		}
		if err := denied.Cancel(ctx).Err; !errors.Is(err, client.ErrUnknownReservation) {
			t.Errorf("cancelling the zero value: %v", err)
		}
		s := c.Reservation(r.ID()).Commit(ctx, 150)
		if s.Err != nil || s.Duplicate || s.Decisions[0].Remaining != 850 {
			t.Error(s)
		}
		if s := r.Cancel(ctx); s.Err != nil || !s.Duplicate || s.Decisions[0].Remaining != 850 {
			t.Error(s)
		}
		wantUse(t, c, 150, 0)
		if err := c.Reservation("nonsense").Cancel(ctx).Err; !errors.Is(err, client.ErrUnknownReservation) {
			t.Error(err)
		}
		time.Sleep(time.Hour + 2*time.Minute)
		if err := r.Commit(ctx, 150).Err; !errors.Is(err, client.ErrReservationExpired) {
			t.Error(err)
		}
	})
}

func TestACommitOutlivesItsContextAndALostAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t)
		h := api(node(t, budget, perMinute("api", 10, 10)))
		l.serve("n1", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/v1/commit" {
				h.ServeHTTP(httptest.NewRecorder(), r)
				cut(w, r)
			}
			h.ServeHTTP(w, r)
		}))
		l.serve("n2", h)
		c := l.client(client.Config{}, "n1", "n2")
		ctx, cancel := testContext(t)
		r, all := c.ReserveAll(ctx, 0, []client.Request{
			{Limiter: c.Limiter("api"), Key: client.Key{"u1"}, Cost: 1},
			{Limiter: c.Limiter("budget"), Key: client.Key{"u1"}, Cost: 400},
		})
		cancel()
		if !all.OK {
			t.Fatal(all)
		}
		if s := r.Commit(ctx, 1, 500); s.Err != nil || !s.Duplicate || len(s.Decisions) != 2 {
			t.Error(s)
		}
		wantUse(t, c, 500, 0)
	})
}

func TestACommitTriesAllNodesForABoundedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t)
		var nodes [2]script
		for i, host := range []string{"n1", "n2"} {
			nodes[i].steps = []http.HandlerFunc{problem(503, "unavailable", "Retry-After", "1")}
			l.serve(host, &nodes[i])
		}
		began := time.Now()
		err := l.client(client.Config{}, "n1", "n2").Reservation("id").Commit(t.Context(), 1).Err
		took := time.Since(began)
		if !errors.Is(err, client.ErrUnavailable) || took < 9*time.Second || took > 10*time.Second {
			t.Errorf("after %v: %v", took, err)
		}
		if len(nodes[0].requests()) < 3 || len(nodes[1].requests()) < 3 {
			t.Errorf("the nodes got %d and %d tries", len(nodes[0].requests()), len(nodes[1].requests()))
		}
	})
}
