package inspector

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testlog"
)

func TestEventsAreARing(t *testing.T) {
	var l eventLog
	if got := l.after(0); got != nil {
		t.Errorf("of nothing: %v", got)
	}
	const all = maxEvents + 7
	for range all {
		l.note(inspect.Event{Kind: "k"})
	}
	for _, c := range []struct {
		since uint64
		first uint64
		n     int
	}{{0, 8, maxEvents}, {7, 8, maxEvents}, {8, 9, maxEvents - 1}, {all - 1, all, 1}, {all, 0, 0}, {all + 100, 0, 0}} {
		got := l.after(c.since)
		expect.Equal(t, fmt.Sprint("number of events after ", c.since), len(got), c.n)
		for i, e := range got {
			if e.Seq != c.first+uint64(i) || e.Time.IsZero() {
				t.Fatalf("after %d: place %d is %+v", c.since, i, e)
			}
		}
	}
}

func TestEventsAreCutToSize(t *testing.T) {
	var l eventLog
	l.note(inspect.Event{Kind: strings.Repeat("k", 1000), Node: strings.Repeat("n", 1000),
		Text: strings.Repeat("x", maxEventText-1) + "äöü", Seq: 99})
	e := l.after(0)[0]
	expect.Has(t, "event", e, expect.Values{"Seq": 1, "Kind": strings.Repeat("k", maxEventWord),
		"Node": strings.Repeat("n", maxEventWord), "Text": strings.Repeat("x", maxEventText-1)})
}

// watched is a watcher with its events.
type watched struct {
	t    *testing.T
	log  eventLog
	w    *watcher
	seen uint64
	seq  uint64
	now  time.Time

	lines  testlog.Log
	health hybrid.Health
}

func newWatched(t *testing.T) *watched {
	x := &watched{t: t, now: time.Unix(1e9, 0)}
	x.w = newWatcher(&x.log, x.lines.Logger(), "n1", func() hybrid.Health { return x.health })
	return x
}

// expect checks the kinds and members of the new events. A "!" marks a warning, as in "failed n2!".
func (x *watched) expect(when string, want ...string) {
	x.t.Helper()
	var got []string
	for _, e := range x.log.after(x.seen) {
		x.seen = e.Seq
		s := strings.TrimSpace(e.Kind + " " + e.Node)
		if e.Warn {
			s += "!"
		}
		got = append(got, s)
	}
	if strings.Join(got, ", ") != strings.Join(want, ", ") {
		x.t.Errorf("%s: %q, want %q", when, got, want)
	}
}

// view passes a view to the watcher. "-n" has failed, "~n" has left, and "n'" is a new process of that name.
func (x *watched) view(names ...string) {
	x.seq++
	v := &cluster.View{Seq: x.seq, Self: "n1"}
	for _, name := range names {
		switch {
		case strings.HasPrefix(name, "-"):
			v.Lost = append(v.Lost, cluster.Lost{Name: name[1:]})
		case strings.HasPrefix(name, "~"):
			v.Lost = append(v.Lost, cluster.Lost{Name: name[1:], Left: true})
		default:
			plain := strings.TrimRight(name, "'")
			v.Members = append(v.Members, cluster.Member{Name: plain, Incarnation: cluster.Incarnation(len(name))})
		}
	}
	x.w.view(v, x.now)
}

func (x *watched) probe(pauses uint64, unresponsive ...string) {
	x.now = x.now.Add(pollInterval)
	x.w.poll(hybrid.Health{Counters: hybrid.Counters{Pauses: pauses}, Unresponsive: unresponsive}, true, x.now)
}

func TestMembersComeAndGo(t *testing.T) {
	x := newWatched(t)
	x.view("n1")
	x.expect("the first view")
	x.view("n1", "n2", "n3")
	x.expect("two join", "joined n2", "joined n3")
	x.view("n1", "n2'", "n3")
	x.expect("one was started anew at once", "joined n2")
	x.view("n1", "n2'", "~n3")
	x.expect("one leaves", "left n3")
	x.view("n1", "-n2", "~n3")
	x.expect("one fails", "failed n2!")
	x.view("n1", "n2'", "~n3")
	x.expect("it is back", "joined n2")
	x.view("n1", "-n2", "~n3")
	x.view("n1", "~n3")
	x.expect("it fails again and is forgotten", "failed n2!", "forgotten n2")
	x.view("n1", "n4", "n5")
	x.view("n1", "-n4", "n5")
	x.view("n1", "~n4", "n5")
	x.expect("a goodbye comes late", "joined n4", "joined n5", "failed n4!", "left n4")
	x.view("n1")
	x.expect("one is forgotten before this node saw it fail", "forgotten n5")
	x.view("n1", "a", "b", "c", "d", "e", "f", "g", "h", "i", "j")
	if e := x.log.after(x.seen); len(e) != 1 || !expect.InOrder(e[0].Text, "10 ... a, b, c, d, e, f, g, h and 2 more") {
		t.Errorf("many at once: %+v", e)
	}
}

func TestAPartitionIsSuspected(t *testing.T) {
	x := newWatched(t)
	x.view("n1", "n2", "n3", "n4")
	x.probe(0)
	x.expect("the first look", "joined n2", "joined n3", "joined n4", "ready")
	x.probe(0, "n2", "n3")
	x.expect("a packet may have been lost")
	x.probe(0, "n2", "n3")
	x.expect("two become unresponsive", "unresponsive n2!", "unresponsive n3!", "partition!")
	x.view("n1", "-n2", "n3", "n4")
	x.probe(0, "n3")
	x.expect("the detector notices", "failed n2!")
	x.probe(0)
	x.expect("one answers", "responsive n3")
	x.now = x.now.Add(time.Minute)
	x.view("n1", "-n2", "-n3", "n4")
	x.expect("it goes on", "failed n3!")
	x.view("n1", "n2", "n3", "n4")
	x.expect("both are back", "joined n2", "joined n3", "healed")
	x.view("n1", "-n2", "n3", "n4")
	x.now = x.now.Add(time.Minute)
	x.view("n1", "-n2", "-n3", "n4")
	x.expect("two fail apart from each other", "failed n2!", "failed n3!")
	x.view("n1", "n2", "n3", "n4")
	x.expect("back again", "joined n2", "joined n3")
	x.probe(1, "n2", "n3", "n4")
	x.expect("who was paused heard nobody", "paused!")
	x.probe(1, "n2", "n3", "n4")
	x.expect("but then somebody should answer", "unresponsive n2!", "unresponsive n3!", "unresponsive n4!", "partition!")
}

func TestHandoffsAreNoted(t *testing.T) {
	x := newWatched(t)
	x.w.poll(hybrid.Health{}, false, x.now)
	x.w.poll(hybrid.Health{Counters: hybrid.Counters{HandoffsIn: 2, HandoffsOut: 1, HandoffsLost: 1}}, false, x.now)
	x.w.poll(hybrid.Health{Counters: hybrid.Counters{HandoffsIn: 2, HandoffsOut: 1, HandoffsLost: 1}}, false, x.now)
	x.expect("handoffs", "handoff", "handoff", "handoff!")
}

func TestLeaderTableAndLeaseAreNoted(t *testing.T) {
	x := newWatched(t)
	probe := func(leader string, table uint64, leased bool, lapses uint64) {
		x.w.poll(hybrid.Health{Leader: leader, Epoch: table, Leased: leased,
			Counters: hybrid.Counters{LeaseLapses: lapses}}, false,
			x.now)
	}
	probe("", 0, false, 0)
	x.expect("before a cluster is founded")
	probe("n2", 1, true, 0)
	probe("n2", 1, true, 0)
	x.expect("it is founded", "leader n2", "membership")
	probe("", 1, false, 1)
	probe("", 1, false, 1)
	x.expect("the leader is lost", "leader!", "lease!")
	probe("n3", 2, true, 1)
	x.expect("another takes over", "leader n3", "membership", "lease")
	probe("n3", 2, true, 2)
	x.expect("a lapse between two looks", "lease!")
}

// after lets time pass, and polls.
func (x *watched) after(d time.Duration) {
	x.now = x.now.Add(d)
	x.w.poll(x.health, true, x.now)
}

func TestOnlyALeaderLogsRoutineChanges(t *testing.T) {
	follower := hybrid.Health{Leader: "n2", Leased: true}
	for name, c := range map[string]struct {
		meanwhile hybrid.Health // two seconds after n4 has joined, and before n1 is elected
		lines     int
	}{
		"the leader has outlived the join": {follower, 0},
		"the leader has gone silent":       {hybrid.Health{Leader: "n2"}, 1},
		"the lease is older than the join": {hybrid.Health{Leader: "n2", Leased: true, LeaseAge: 3 * time.Second}, 1},
		"there is no leader":               {hybrid.Health{}, 1},
	} {
		x := newWatched(t)
		x.health = follower
		x.view("n1", "n2", "n3")
		x.view("n1", "n2", "n3", "n4")
		x.health = c.meanwhile
		x.after(2 * time.Second)
		expect.Equal(t, name+": lines of a follower", x.lines.Count(slog.LevelInfo), 0)
		x.health = hybrid.Health{Leader: "n1", Leased: true}
		x.after(time.Second)
		expect.Equal(t, name+": lines after the election", x.lines.Count(slog.LevelInfo), c.lines)
	}
}

func TestAStoppingLeaderLogsLeavesButNoFailures(t *testing.T) {
	x := newWatched(t)
	x.health = hybrid.Health{Leader: "n1", Leased: true}
	x.view("n1", "n3")
	x.view("n1", "n2", "n3")
	x.w.stop()
	x.view("n1", "~n2", "-n3")
	expect.Equal(t, "lines about the join and the leave of n2", x.lines.Count(slog.LevelInfo, "member=n2"), 2)
	expect.Equal(t, "warnings", x.lines.Count(slog.LevelWarn), 0)
}

func TestAFailureIsLoggedEvenWithoutATakeover(t *testing.T) {
	for name, end := range map[string]func(*watched){
		"time passes":    func(x *watched) { x.after(takeoverTimeout) },
		"the node stops": func(x *watched) { x.w.stop() },
	} {
		x := newWatched(t)
		x.health = hybrid.Health{Members: []string{"n1", "n2"}, Owners: []string{"n1", "n2"}}
		x.view("n1", "n2")
		x.view("n1", "-n2")
		end(x)
		expect.Equal(t, name, x.lines.Count(slog.LevelWarn, "member=n2", "held_counts=true", "new_owners=not known yet"), 1)
	}
}

func TestOnlyASilentOwnerIsLogged(t *testing.T) {
	for silent, lines := range map[string]int{"owner": 1, "standby": 0, "joining": 0} {
		x := newWatched(t)
		x.health = hybrid.Health{Members: []string{"n1", "owner", "standby"}, Owners: []string{"n1", "owner"},
			Unresponsive: []string{silent}}
		x.view("n1", "owner", "standby", "joining")
		x.after(pollInterval)
		expect.Equal(t, "warnings about the "+silent, x.lines.Count(slog.LevelWarn, "member="+silent), lines)
	}
}

func TestAFailureIsLoggedBeforeTheReturn(t *testing.T) {
	x := newWatched(t)
	x.health = hybrid.Health{Leader: "n1", Leased: true, Members: []string{"n1", "n2"}, Owners: []string{"n1", "n2"}}
	x.view("n1", "n2")
	x.view("n1", "-n2")
	x.view("n1", "n2'")
	x.after(takeoverTimeout)
	if log := x.lines.String(); !expect.InOrder(log, "member failed ... member is back") {
		t.Errorf("the log is:\n%s", log)
	}
}
