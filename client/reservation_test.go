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
		r, d, err := c.Limiter("budget").Reserve(ctx, key, 400, time.Minute)
		if err != nil || d.Remaining != 600 {
			t.Fatal(d, err)
		}
		wantUse(t, c, 0, 400)
		denied, d, err := c.Limiter("budget").Reserve(ctx, key, 601, 0)
		if err != nil || d.Allowed || denied.ID() != "" {
			t.Error(denied, d, err)
		}
		if _, err := denied.Cancel(ctx); err != nil {
			t.Errorf("cancelling the zero value: %v", err)
		}
		s, err := c.Reservation(r.ID()).Commit(ctx, 150)
		if err != nil || s.Repeated || s.Decisions[0].Remaining != 850 {
			t.Error(s, err)
		}
		if s, err := r.Cancel(ctx); err != nil || !s.Repeated || s.Decisions[0].Remaining != 850 {
			t.Error(s, err)
		}
		wantUse(t, c, 150, 0)
		if _, err := c.Reservation("nonsense").Cancel(ctx); !errors.Is(err, client.ErrUnknownReservation) {
			t.Error(err)
		}
		time.Sleep(time.Hour + 2*time.Minute)
		if _, err := r.Commit(ctx, 150); !errors.Is(err, client.ErrReservationExpired) {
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
		r, all, err := c.ReserveAll(ctx, []client.Request{
			{Limit: "api", Key: client.Key{"u1"}, Cost: 1}, {Limit: "budget", Key: client.Key{"u1"}, Cost: 400},
		}, 0)
		cancel()
		if err != nil || !all.Allowed {
			t.Fatal(all, err)
		}
		if s, err := r.Commit(ctx, 1, 500); err != nil || !s.Repeated || len(s.Decisions) != 2 {
			t.Error(s, err)
		}
		wantUse(t, c, 500, 0)
	})
}

func TestACommitTriesAllNodesForABoundedTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t)
		var nodes [2]script
		for i, host := range []string{"n1", "n2"} {
			nodes[i].steps = []http.HandlerFunc{problem(503, "undecided", "Retry-After", "1")}
			l.serve(host, &nodes[i])
		}
		began := time.Now()
		_, err := l.client(client.Config{}, "n1", "n2").Reservation("id").Commit(t.Context(), 1)
		took := time.Since(began)
		if !errors.Is(err, client.ErrUndecided) || took < 29*time.Second || took > 30*time.Second {
			t.Errorf("after %v: %v", took, err)
		}
		if len(nodes[0].requests()) < 3 || len(nodes[1].requests()) < 3 {
			t.Errorf("the nodes got %d and %d tries", len(nodes[0].requests()), len(nodes[1].requests()))
		}
	})
}
