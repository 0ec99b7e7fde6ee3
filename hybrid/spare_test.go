package hybrid

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// TestSpareCreditIsWhatRefillsInASecond, however busy the key is.
func TestSpareCreditIsWhatRefillsInASecond(t *testing.T) {
	for rate, want := range map[bucket.Rate]int64{
		bucket.Per(1000, 24*time.Hour): 0, bucket.Per(100, time.Minute): 1, bucket.Per(50, time.Second): 50,
	} {
		w := quiet(t, 3, 0, Spec{Name: "api", Rate: rate, Burst: 1000})
		var most int64
		for i := range 300 {
			w.nodes[i%3].ask("k", 1)
			most = max(most, w.nodes[i%3].credit("k"))
		}
		if most != want {
			t.Errorf("%v: a node held up to %d, want %d", rate, most, want)
		}
	}
}

func TestLeavingNodeReturnsAllCredit(t *testing.T) {
	w, _ := tapped(t, 3, 0, slow(90), 12)
	n, used := w.nodes[0], map[string]float64{}
	for _, k := range w.keys {
		n.ask(k, 1)
		n.hold(k, 20)
		used[k] = 1
	}
	for ticks := n.e.ticks; n.e.ticks == ticks; {
		w.step()
	}
	w.leave(n, nil)
	w.sleep(20 * ms)
	w.isolate(n) // the process ends before its next tick
	for _, o := range w.nodes[1:] {
		delete(o.view, n.id)
		o.push()
	}
	w.sleep(3 * sec)
	w.left(used, "after a leave")
}

// TestLowerPlanTakesCreditBack from the node that names the plan, and from the others.
func TestLowerPlanTakesCreditBack(t *testing.T) {
	for first := range 3 {
		s := testSpec(1000, 1000)
		s.Plans = map[string]Amounts{"free": {Rate: bucket.Per(10, time.Hour), Burst: 10}}
		w := quiet(t, 3, 0, s)
		for _, n := range w.nodes {
			n.ask("k", 1)
		}
		w.sleep(sec)
		passed := 0
		for i := range 60 {
			if w.nodes[(first+i)%3].askAs("free", "k", 1).OK {
				passed++
			}
		}
		if passed != 10 {
			t.Errorf("beginning at node %d, %d of 10 passed", first, passed)
		}
	}
}

// TestWaitIsShortWhileTokensAreOutOfReach: the key has room, so no denial may send the user away for days.
func TestWaitIsShortWhileTokensAreOutOfReach(t *testing.T) {
	for _, away := range []string{"holder", "owner"} {
		w := quiet(t, 3, 0, slow(90))
		owner, holder, n := w.owner("k"), w.others("k")[0], w.others("k")[1]
		holder.ask("k", 1)
		switch away {
		case "holder":
			holder.hold("k", 40)
			holder.paused = true
		case "owner":
			w.mute(owner)
			w.sleep(sec)
			n.ask("k", 1) // the first request may be dear
		}
		if d := n.ask("k", 80); d.OK || d.RetryAfter > time.Second {
			t.Errorf("without the %s: %+v", away, d)
		}
	}
}

func TestSpareCreditFollowsTheSlowestRate(t *testing.T) {
	s := testSpec(100, 100)
	s.Rule = &bucket.Spec{Rates: []bucket.Rate{s.Rate, bucket.Per(1000, 24*time.Hour)}}
	n := quiet(t, 3, 0, s).nodes[0]
	if passed := n.takes("k", 10); passed != 10 || n.credit("k") != 0 {
		t.Errorf("%d of 10 passed, and the node holds %d", passed, n.credit("k"))
	}
}
