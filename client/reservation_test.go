package client_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/expect"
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
		c := clientOfNode(t, client.Config{}, budget)
		ctx, key := t.Context(), client.Key{"u1"}
		r, d := c.Limiter("budget").Reserve(ctx, key, 400, time.Minute)
		wantAllowed(t, "Reserve", d, 600)
		wantUse(t, c, 0, 400)
		denied, d := c.Limiter("budget").Reserve(ctx, key, 601, 0)
		wantDenied(t, "more than the rest", d)
		expect.Equal(t, "ID of a denied reservation", denied.ID(), "")
		wantError(t, "cancelling the zero value", denied.Cancel(ctx).Err, client.ErrUnknownReservation)
		s := c.Reservation(r.ID()).Commit(ctx, 150)
		wantError(t, "Commit", s.Err, nil)
		wantAllowed(t, "Commit", s.Decisions[0], 850)
		expect.Equal(t, "Commit is a duplicate", s.Duplicate, false)
		s = r.Cancel(ctx)
		wantError(t, "Cancel", s.Err, nil)
		wantAllowed(t, "Cancel", s.Decisions[0], 850)
		expect.Equal(t, "Cancel is a duplicate", s.Duplicate, true)
		wantUse(t, c, 150, 0)
		wantError(t, "a wrong id", c.Reservation("nonsense").Cancel(ctx).Err, client.ErrUnknownReservation)
		time.Sleep(time.Hour + 2*time.Minute)
		wantError(t, "a late commit", r.Commit(ctx, 150).Err, client.ErrReservationExpired)
	})
}

func TestACommitOutlivesItsContextAndALostAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newNetwork(t)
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
		ctx, cancel := context.WithCancel(t.Context())
		r, all := c.ReserveAll(ctx, 0, []client.Request{
			{Limiter: c.Limiter("api"), Key: client.Key{"u1"}, Cost: 1},
			{Limiter: c.Limiter("budget"), Key: client.Key{"u1"}, Cost: 400},
		})
		cancel()
		if !all.OK {
			t.Fatalf("ReserveAll = %+v, want it allowed", all)
		}
		s := r.Commit(ctx, 1, 500)
		wantError(t, "Commit", s.Err, nil)
		expect.Equal(t, "Duplicate", s.Duplicate, true)
		expect.Equal(t, "decisions", len(s.Decisions), 2)
		wantUse(t, c, 500, 0)
	})
}

func TestACommitTriesAllNodesForABoundedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newNetwork(t)
		var nodes [2]script
		for i, host := range []string{"n1", "n2"} {
			nodes[i].steps = []http.HandlerFunc{problem(503, "unavailable", "Retry-After", "1")}
			l.serve(host, &nodes[i])
		}
		began := time.Now()
		err := l.client(client.Config{}, "n1", "n2").Reservation("id").Commit(t.Context(), 1).Err
		wantError(t, "Commit", err, client.ErrUnavailable)
		expect.InRange(t, "time to fail", time.Since(began), 9*time.Second, 10*time.Second)
		if len(nodes[0].requests()) < 3 || len(nodes[1].requests()) < 3 {
			t.Errorf("the nodes got %d and %d tries", len(nodes[0].requests()), len(nodes[1].requests()))
		}
	})
}
