package hybrid

import (
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah/bucket"
)

// daily is a quota of 90 in a day.
func daily(m Mode, f Fallback) Spec {
	s := windowed(90, 24*time.Hour, m)
	s.Fallback = f
	return s
}

// everywhere runs a test for each mode and fallback that keep to the limit.
func everywhere(t *testing.T, f func(t *testing.T, m Mode, f Fallback)) {
	for _, fb := range []Fallback{FallbackShare, FallbackWait} {
		modes(t, func(t *testing.T, m Mode) {
			t.Run(fb.String(), func(t *testing.T) { f(t, m, fb) })
		})
	}
}

// nextDay goes to a moment of the next day, without the ticks between.
func (w *world) nextDay() {
	for _, n := range w.nodes {
		if n.e != nil {
			n.e.anchor.Add(24*3600*sec - w.now)
		}
	}
	w.sleep(2 * sec)
}

// A day's quota that is half used is half used after every member was restarted.
func TestRollingRestartKeepsAWindow(t *testing.T) {
	everywhere(t, func(t *testing.T, m Mode, f Fallback) {
		w, _ := tapped(t, 3, 0, daily(m, f), 6)
		w.nextDay() // with fallback wait it is all there from then on
		used := map[string]float64{}
		for i, k := range w.keys {
			n := w.nodes[i%3]
			for range 45 {
				if !n.ask(k, 1).OK {
					t.Fatalf("%s refuses", n.name)
				}
			}
			used[k] = 45
		}
		w.rest()
		w.left(used, "before")
		w.roll(0, 3)
		w.sleep(25 * sec)
		w.left(used, "after a rolling restart")
		for _, k := range w.keys {
			ok := 0
			for _, n := range w.nodes {
				ok += n.takes(k, 60)
			}
			if ok != 45 && !(ok > 38 && m == Hybrid) { // idle credit may be elsewhere
				t.Errorf("%s: %d more pass, want 45", k, ok)
			}
		}
	})
}

// The owner of a day's quota crashes: all that its heir was told of stays used, and the rest passes.
func TestCrashedOwnerOfAWindow(t *testing.T) {
	everywhere(t, func(t *testing.T, m Mode, f Fallback) {
		w := quiet(t, 3, 0, daily(m, f))
		w.nextDay()
		for _, n := range w.nodes {
			n.takes("k", 15)
		}
		w.rest()
		w.owner("k").kill()
		w.detect()
		w.sleep(10 * sec)
		more := 0
		for range 3 {
			for _, n := range w.nodes {
				if n.alive {
					more += n.takes("k", 100)
				}
			}
			w.sleep(10 * sec)
		}
		if more != 45 {
			t.Errorf("45 of 90 were used, %d more pass after the crash", more)
		}
		w.sleep(w.grace)
		for _, n := range w.nodes {
			n.e.anchor.Add(24 * 3600 * sec)
		}
		w.sleep(2 * sec)
		ok := 0
		for _, n := range w.nodes {
			if n.alive {
				ok += n.takes("k", 100)
			}
		}
		if ok < 80 || ok > 90 {
			t.Errorf("%d of 90 pass on the next day", ok)
		}
	})
}

// A log that is larger than a packet: the heir is told coarsely, a new owner of all that was used.
func TestLongLogIsHandedOverWhole(t *testing.T) {
	for _, packet := range []int{1200, 500} {
		modes(t, func(t *testing.T, m Mode) {
			s := ruledBy(bucket.Spec{Algorithm: "sliding_log", Rates: []bucket.Rate{bucket.Per(1000, time.Minute)}}, m)
			w := newWorld(t, *firstSeed, 3, 1, s, 6)
			biggest := 0
			w.hook = func(e *Engine) {
				e.cfg.MaxMessage = packet
				e.cfg.Network = measured{e.cfg.Network, &biggest}
			}
			w.start(3)
			w.sleep(sec)
			for i := range 400 {
				for _, k := range w.keys {
					w.nodes[i%3].ask(k, 1)
				}
				w.sleep(20 * ms)
			}
			w.rest()
			states := map[string]string{}
			state := func(k string) string {
				n := w.owner(k)
				p := n.e.parts[n.e.partOf(n.e.hash(n.limit, k))]
				x := p.ledgers[ledgerKey{n.limit, k}]
				if x == nil {
					return "none"
				}
				x.refill(n.clock())
				return fmt.Sprintf("%.0f used", bucket.Taken(x.m))
			}
			for _, k := range w.keys {
				states[k] = state(k)
			}
			owners := map[string]*simNode{}
			for _, k := range w.keys {
				owners[k] = w.owner(k)
			}
			w.revive(w.nodes[3])
			w.sleep(5 * sec)
			moved := 0
			for _, k := range w.keys {
				if w.owner(k) != owners[k] {
					moved++
				}
				if states[k] != "400 used" || state(k) != states[k] {
					t.Errorf("%s had %s, and after a join %s, want 400 used", k, states[k], state(k))
				}
			}
			if moved == 0 {
				t.Error("no key moved")
			}
			if biggest > packet {
				t.Errorf("a message of %d bytes, packets take %d", biggest, packet)
			}
		})
	}
}

// measured notes the largest message that is sent.
type measured struct {
	Network
	most *int
}

func (m measured) Send(to string, msg []byte) error {
	*m.most = max(*m.most, len(msg))
	return m.Network.Send(to, msg)
}

// Who is cut off from the owner of a queue spaces departures too.
func TestFallbackOfAQueueSpacesDepartures(t *testing.T) {
	s := ruledBy(bucket.Spec{Algorithm: "leaky_bucket", Rates: []bucket.Rate{bucket.Per(30, time.Second)}, Queue: 30}, Strict)
	w := quiet(t, 3, 0, s)
	n := w.others("k")[0]
	w.isolate(n)
	w.sleep(4 * sec)
	last := time.Duration(0)
	for range 5 {
		d := n.ask("k", 1)
		if !d.OK || d.Source != SourceShare || last > 0 && d.Delay-last < 99*time.Millisecond {
			t.Errorf("after one that departs in %v: %+v", last, d)
		}
		last = d.Delay
	}
}

// A machine that was suspended counts windows by the wall clock again, also where it is the only member.
func TestSuspendedMachineLooksAtItsWallClock(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		w := quiet(t, nodes, 0, windowed(10, time.Minute, Strict))
		n := w.owner("k")
		if d := n.ask("k", 10); !d.OK {
			t.Fatalf("%+v", d)
		}
		asleep := int64(0)
		for _, x := range w.nodes {
			x.e.wallClock = func() int64 { return worldEpoch + w.now + asleep }
		}
		asleep = 3600 * sec
		for _, x := range w.nodes {
			x.e.Tick(x.clock(), time.Duration(asleep))
			x.settle()
		}
		w.sleep(3 * sec)
		if got, want := n.e.wall(n.clock()), worldEpoch+w.now+asleep; got != want {
			t.Errorf("%d nodes: windows are counted at %v, want %v", nodes, time.Unix(0, got), time.Unix(0, want))
		}
		if nodes == 1 {
			if d := n.ask("k", 10); !d.OK {
				t.Errorf("an hour later: %+v", d)
			}
		}
	}
}

// A wall clock that is set back does not make waits negative, nor a window longer than it says once time has caught up.
func TestWallClockThatIsSetBack(t *testing.T) {
	modes(t, func(t *testing.T, m Mode) {
		w := quiet(t, 3, 0, windowed(10, 10*time.Second, m))
		for _, x := range w.nodes {
			x.takes("k", 20)
		}
		for _, x := range w.nodes {
			x.e.anchor.Add(-3 * sec)
		}
		for ; w.now < 20*sec; w.sleep(333 * ms) {
			for _, x := range w.nodes {
				d, st := x.ask("k", 1), x.peek("k")
				if d.RetryAfter < 0 || d.ResetAfter < 0 || st.RetryAfter < 0 || st.ResetAfter < 0 || d.ResetAfter > 20*time.Second {
					t.Errorf("%s: %+v, %+v", x.name, d, st)
				}
			}
		}
		if n := w.byKey["k"]; n > 30 {
			t.Errorf("%d passed in 20 s", n)
		}
	})
}
