package accounting

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/testkit/checked"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// budgets is a cluster whose limit "budget" allows 1000 tokens a day. A bubble begins at midnight.
type budgets struct {
	*testnode.Cluster
	t *testing.T
}

func withBudgets(t *testing.T, nodes int, f func(c budgets)) {
	daily := func(name string, count int64) jatah.Limit {
		return jatah.Limit{Name: name, Algorithm: jatah.FixedWindow, Rate: jatah.PerDay(count)}
	}
	team, short := daily("team", 800), daily("short", 0)
	team.Parent = "budget"
	short.Rate = jatah.Per(1000, 10*time.Second)
	limits := []jatah.Limit{daily("budget", 1000), daily("calls", 2), team, short}
	synctest.Test(t, func(t *testing.T) {
		c := budgets{testnode.StartCluster(t, nodes, jatah.Config{Limits: limits, Grace: 5 * time.Second}), t}
		c.SetConditions(checked.LAN)
		time.Sleep(time.Second) // the backups are in place
		f(c)
	})
}

func (c budgets) reserve(node int, limit, key string, cost int64, ttl time.Duration) string {
	c.t.Helper()
	r, d := limittest.Resolve(c.Node(node), limit).Reserve(context.Background(), key, cost, ttl)
	if !d.OK {
		c.t.Fatalf("reserve %d at node %d: got %v, want allowed", cost, node, d)
	}
	return r.ID()
}

func (c budgets) commit(node int, id string, costs ...int64) jatah.Settlement {
	r, err := c.Node(node).Reservation(id)
	if err != nil {
		return jatah.Settlement{Err: err}
	}
	return r.Commit(context.Background(), costs...)
}

func (c budgets) mustCommit(node int, id string, duplicate bool, costs ...int64) {
	c.t.Helper()
	if s := c.commit(node, id, costs...); s.Err != nil || s.Duplicate != duplicate {
		c.t.Errorf("commit at node %d: %+v; want duplicate: %v", node, s, duplicate)
	}
}

// want checks a key at all nodes.
func (c budgets) want(limit, key string, spent, reserved int64) {
	c.t.Helper()
	for _, node := range c.Nodes() {
		st := limittest.Peek(c.t, limittest.Resolve(node, limit), key)
		expect.Has(c.t, limit+"/"+key+" at "+node.Name(), st,
			expect.Values{"Spent": spent, "Held": reserved, "Remaining": max(0, st.Burst-spent-reserved)})
	}
}

// owner returns the number of the node that owns the key "k" of the budget.
func (c budgets) owner() (node int) {
	c.t.Helper()
	st, _ := limittest.Resolve(c.Nodes()[0], "budget").Peek(context.Background(), "k")
	if _, err := fmt.Sscanf(st.Owner, "n%d", &node); err != nil {
		c.t.Fatal(err)
	}
	return node
}

func TestACommitAtAnotherNodeCountsTheTrueCost(t *testing.T) {
	withBudgets(t, 3, func(c budgets) {
		for _, row := range [][2]int64{{400, 150}, {400, 400}, {400, 1200}, {400, 0}, {0, 70}} {
			key, estimate, cost := fmt.Sprint(row), row[0], row[1]
			id := c.reserve(1, "budget", key, estimate, 0)
			c.want("budget", key, 0, estimate)
			c.mustCommit(2, id, false, cost)
			c.want("budget", key, cost, 0)
			if d := limittest.Resolve(c.Node(3), "budget").Take(context.Background(), key, 100); d.OK != (cost < 1000) {
				t.Errorf("after a cost of %d: %v", cost, d)
			}
		}
	})
}

// The owner dies in the instant of each answer, so the backup must have had the record before.
func TestACommitCountsOnceAcrossCrashes(t *testing.T) {
	scale.SkipIfShort(t)
	t.Parallel()
	for _, atOwner := range []bool{false, true} {
		withBudgets(t, 4, func(c budgets) {
			beforeACrash := func(call func(node int)) {
				owner := c.owner()
				if atOwner {
					call(owner)
				} else {
					call(owner%4 + 1)
				}
				c.Crash(owner)
				time.Sleep(2 * time.Second)
				c.Restart(owner)
				time.Sleep(2 * time.Second)
			}
			var id string
			beforeACrash(func(node int) { id = c.reserve(node, "budget", "k", 400, 0) })
			c.want("budget", "k", 0, 400)
			beforeACrash(func(node int) { c.mustCommit(node, id, false, 450) })
			for node := 1; node <= 3; node++ {
				c.mustCommit(node, id, true, 450)
			}
			c.want("budget", "k", 450, 0)
		})
	}
}

func TestAReservationWaitsForTheNextOwner(t *testing.T) {
	withBudgets(t, 3, func(c budgets) {
		owner := c.owner()
		c.Crash(owner)
		c.reserve(owner%3+1, "budget", "k", 400, 0)
		c.want("budget", "k", 0, 400)
	})
}

func TestAReservationThatNobodyWaitsForIsCancelled(t *testing.T) {
	withBudgets(t, 3, func(c budgets) {
		ctx, cancel := context.WithTimeout(context.Background(), checked.LAN.DelayMin)
		defer cancel()
		r, d := limittest.Resolve(c.Node(1), "budget").Reserve(ctx, "k", 400, 0)
		if r.ID() != "" || !errors.Is(d.Err, context.DeadlineExceeded) {
			t.Errorf("Reserve = %q, %v, want no ID and DeadlineExceeded", r.ID(), d)
		}
		time.Sleep(100 * time.Millisecond)
		c.want("budget", "k", 0, 0)
	})
}

func TestAReservationHoldsAllItsLimitsOrNone(t *testing.T) {
	withBudgets(t, 3, func(c budgets) {
		reqs := func(n *jatah.Node) []jatah.Request {
			return []jatah.Request{
				{Limiter: limittest.Resolve(n, "calls"), Key: "k", Cost: 2},
				{Limiter: limittest.Resolve(n, "team"), Key: "a", Cost: 100},
				{Limiter: limittest.With(c.t, limittest.Resolve(n, "team"), jatah.Plan{Rate: jatah.PerDay(300)}), Key: "b",
					Cost: 200},
				{Limiter: limittest.Resolve(n, "500/day"), Key: "k", Cost: 50},
			}
		}
		r, result := c.Node(1).ReserveAll(context.Background(), 0, reqs(c.Node(1)))
		if !result.OK {
			t.Fatalf("ReserveAll = %+v, want OK", result)
		}
		for node := 1; node <= 3; node++ {
			if none, result := c.Node(node).ReserveAll(context.Background(), 0, reqs(c.Node(node))[:2]); none.ID() != "" ||
				fmt.Sprint(result.Violated) != "[calls]" {
				t.Errorf("second ReserveAll = %q, %+v, want no ID and a denial by calls", none.ID(), result)
			}
		}
		c.want("team", "a", 0, 100)
		c.want("budget", "budget", 0, 300)
		expect.Is(t, "too few costs", c.commit(2, r.ID(), 1).Err, jatah.ErrInvalid)
		s := c.commit(2, r.ID(), 1, 10, 250, 5)
		var remaining []int64
		for _, d := range s.Decisions {
			remaining = append(remaining, d.Remaining)
		}
		expect.Is(t, "Commit", s.Err, nil)
		expect.Equal(t, "remaining after Commit", remaining, []int64{1, 740, 50, 495})
		c.mustCommit(3, r.ID(), true, 1, 10, 250, 5)
		c.want("budget", "budget", 260, 0)
	})
}

func TestNoNodeRepeatsADenialAfterACancel(t *testing.T) {
	withBudgets(t, 3, func(c budgets) {
		id := c.reserve(1, "budget", "k", 1000, 0)
		for node := 1; node <= 3; node++ {
			for range 5 {
				limittest.Resolve(c.Node(node), "budget").Reserve(context.Background(), "k", 300, 0)
			}
			_, d := limittest.Resolve(c.Node(node), "budget").Reserve(context.Background(), "k", 300, 0)
			if d.OK || d.AsOf == 0 {
				t.Errorf("node %d: %+v; want a denial from its memory", node, d)
			}
		}
		c.mustCommit(2, id, false, 0)
		for node := 1; node <= 3; node++ {
			c.reserve(node, "budget", "k", 300, 0)
		}
	})
}

// One of two nodes has no majority, so nothing is reserved until it founds a cluster of its own.
func TestReservationsOfAPairOutliveOneNode(t *testing.T) {
	for dead := 1; dead <= 2; dead++ {
		withBudgets(t, 2, func(c budgets) {
			id := c.reserve(dead, "budget", "k", 400, 0)
			c.Crash(dead)
			survivor := 3 - dead
			began := time.Now()
			_, d := limittest.Resolve(c.Node(survivor), "budget").Reserve(context.Background(), "k", 100, time.Second)
			if !d.OK {
				expect.Is(t, "Reserve", d.Err, jatah.ErrUnavailable)
			}
			expect.InRange(t, "duration of Reserve", time.Since(began), 0, 3*time.Second)
			time.Sleep(10 * time.Second) // beyond Grace
			c.mustCommit(survivor, id, false, 150)
			c.reserve(survivor, "budget", "k", 100, 0)
			c.want("budget", "k", 150, 100)
		})
	}
}

func TestANodeThatIsCutOffNeitherReservesNorSettles(t *testing.T) {
	scale.SkipIfShort(t)
	t.Parallel()
	for node := 1; node <= 3; node++ {
		withBudgets(t, 3, func(c budgets) {
			id := c.reserve(node, "budget", "k", 400, 0)
			c.Net.Isolate(testnode.Addr(node))
			_, d := limittest.Resolve(c.Node(node), "budget").Reserve(context.Background(), "k", 100, time.Second)
			if d.OK || !errors.Is(d.Err, jatah.ErrUnavailable) {
				t.Errorf("reserve: %v", d)
			}
			expect.Is(t, "commit", c.commit(node, id, 150).Err, jatah.ErrUnreachable)
			c.Net.Heal()
			time.Sleep(5 * time.Second)
			if s := c.commit(node, id, 150); s.Err != nil {
				t.Errorf("commit after the partition: %+v", s)
			}
			c.want("budget", "k", 150, 0)
		})
	}
}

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

// A reservation with a cancelled context is still settled at the key's owner.
func TestCommitInAClusterOutlivesTheContext(t *testing.T) {
	limit := jatah.Limit{Name: "llm", Rate: jatah.PerDay(1), Burst: 100}
	checked.Run(t, limit, 1, func(cc *checked.Cluster) {
		cc.Start(3)
		l := cc.Others(cc.Owner(cc.Keys[0]))[0].Limiter()
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		for i := range 20 {
			r, d := l.Reserve(context.Background(), cc.Keys[0], 3, 0)
			if r.ID() == "" {
				cc.Problem("reservation %d: %+v", i, d)
				return
			}
			if d := r.Commit(ctx, int64(1+i%2*4)).Decisions[0]; !d.OK || d.Err != nil {
				cc.Problem("reservation %d: %+v", i, d)
			}
		}
		time.Sleep(time.Second)
		if st, err := l.Peek(context.Background(), cc.Keys[0]); err != nil || st.Remaining != 40 {
			cc.Problem("%+v, %v; want 40 tokens left", st, err)
		}
	})
}
