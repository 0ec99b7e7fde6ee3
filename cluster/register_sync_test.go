package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// registered starts n nodes with a register each.
func (w *world) registered(n int) (nodes []*node, rs []*Register) {
	w.t.Helper()
	for i := range n {
		cfg := w.config(fmt.Sprint("n", i+1))
		cfg.Register = NewRegister(nil)
		rs = append(rs, cfg.Register)
		nodes = append(nodes, w.start(i+1, cfg))
	}
	w.within(time.Minute, "all members", func() bool {
		for _, n1 := range nodes {
			if len(n1.View().Members) != n {
				return false
			}
		}
		return true
	})
	return nodes, rs
}

func TestRegisterReachesAll(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		var told []string
		cfg := w.config("n1")
		cfg.Register = NewRegister(func(names []string) { told = append(told, names...) })
		first := w.start(1, cfg)
		cfg2, cfg3 := w.config("n2"), w.config("n3")
		cfg2.Register, cfg3.Register = NewRegister(nil), NewRegister(nil)
		n2 := w.start(2, cfg2)
		w.start(3, cfg3)
		rs := []*Register{cfg.Register, cfg2.Register, cfg3.Register}
		w.within(time.Minute, "three members", func() bool { return alive("n1 n2 n3", first, n2) })

		put(t, rs[1], "a", "1")
		put(t, rs[1], "big", strings.Repeat("x", MaxValue))
		begin := time.Now()
		for _, name := range []string{"a", "big"} {
			if err := n2.Announce(t.Context(), name); err != nil {
				t.Fatal(err)
			}
		}
		if d := time.Since(begin); d > 100*time.Millisecond || !sameContent(rs) {
			t.Errorf("after %v: same %v", d, sameContent(rs))
		}
		if fmt.Sprint(told) != "[a big]" {
			t.Errorf("told of %v", told)
		}
		rs[0].delete("a")
		if err := first.Announce(t.Context(), "a"); err != nil || !sameContent(rs) {
			t.Error(err)
		}
		// An idle cluster sends very little.
		before := w.net.Stats()
		time.Sleep(time.Minute)
		if streams := n2.Stats().StreamsOut; streams > 4 {
			t.Errorf("%d streams", streams)
		}
		if w.net.Stats() == before {
			t.Error("the network stands still")
		}
	})
}

func TestLateJoinerHasTheRegister(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, w *world) {
		nodes, rs := w.registered(2)
		for i := range 3000 {
			put(t, rs[i%2], fmt.Sprint("name", i), strings.Repeat("v", i%1000))
			if i%10 == 0 {
				rs[i%2].delete(fmt.Sprint("name", i))
			}
		}
		w.within(time.Minute, "two agree", func() bool { return sameContent(rs) })
		cfg := w.config("n3")
		cfg.Register = NewRegister(nil)
		put(t, cfg.Register, "own", "1")
		n3 := w.start(3, cfg)
		rs = append(rs, cfg.Register)
		if d := w.within(time.Second, "three agree",
			func() bool { return sameContent(rs) }); len(rs[0].Names()) != 2701 {
			t.Errorf("after %v: %d names", d, len(rs[0].Names()))
		}
		_, _ = n3, nodes
	})
}

func TestAnnounceHonorsItsContext(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		nodes, rs := w.registered(3)
		w.net.Isolate(at(3))
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		put(t, rs[0], "a", "1")
		if err := nodes[0].Announce(ctx, "a"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%v", err)
		}
		if content(rs[1]) != "a=1" || content(rs[2]) != "" {
			t.Errorf("%q and %q", content(rs[1]), content(rs[2]))
		}
		w.net.Reconnect(at(3))
		w.within(3*time.Second, "the third has it", func() bool { return sameContent(rs) })
	})
}

// A member applies a write, but its responses are lost for longer than it caches them. Once the link recovers, it
// acknowledges new writes again.
func TestAnnounceAfterResponsesWereLost(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.noRelays = true
		nodes, rs := w.registered(3)
		w.net.Cut(at(3), at(1)) // it stays a member, since n2 can reach it
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		put(t, rs[0], "a", "1")
		if err := nodes[0].Announce(ctx, "a"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%v", err)
		}
		time.Sleep(3 * requestTimeout)
		if content(rs[2]) != "a=1" || !alive("n1 n2 n3", nodes...) {
			t.Fatalf("the test shows nothing: %q", content(rs[2]))
		}
		w.net.Heal()
		ctx, cancel = context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		put(t, rs[0], "a", "2")
		if err := nodes[0].Announce(ctx, "a"); err != nil {
			t.Errorf("%v", err)
		}
	})
}

// A node that misses a write gets it through another member.
func TestRegisterReplicatesThroughAThirdNode(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.noRelays = true
		nodes, rs := w.registered(3)
		w.net.Cut(at(1), at(3))
		w.net.Cut(at(3), at(1))
		put(t, rs[0], "a", "1")
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		_ = nodes[0].Announce(ctx, "a")
		// The second node pulls from a random member about once a second. Ten seconds would sometimes be too short.
		w.within(time.Minute, "the third has it", func() bool { return sameContent(rs) })
	})
}

// All nodes write at random while messages are lost, duplicated and delayed. Nodes are partitioned, crash, and restart
// from disk. After a quiet period, all registers are equal and hold the last write that had time to replicate.
func TestRegistersAgreeAfterRandomSchedules(t *testing.T) {
	scale.SkipUnderRace(t)
	scale.Seeds(t, 1, func(t *testing.T, seed uint64) {
		synctest.Test(t, func(t *testing.T) {
			t.Cleanup(func() { time.Sleep(time.Minute) })
			w := &world{t: t, net: simnet.New(seed)}
			randomSchedule(w, rand.New(rand.NewPCG(seed, 2)))
		})
	})
}

// sameProcesses reports whether no view contains a former process. A restarted node fetches the register before the
// others see it.
func sameProcesses(nodes []*node) bool {
	for _, n := range nodes {
		for _, m := range n.View().Members {
			if first, ok := nodes[0].View().Member(m.Name); !ok || first.Incarnation != m.Incarnation {
				return false
			}
		}
	}
	return true
}

func randomSchedule(w *world, rng *rand.Rand) {
	t := w.t
	bad := simnet.Conditions{Loss: 0.2, Duplicate: 0.1, DelayMin: 200 * time.Microsecond,
		DelayMax: 20 * time.Millisecond}
	good := simnet.Conditions{DelayMin: 200 * time.Microsecond, DelayMax: time.Millisecond}
	set := func(c simnet.Conditions) {
		if err := w.net.Set(c); err != nil {
			t.Fatal(err)
		}
	}
	set(good)
	nodes, rs := w.registered(4)
	set(bad)
	down := -1
	for i := range 60 {
		n := rng.IntN(len(nodes))
		switch {
		case rng.IntN(10) == 0:
			w.net.Partition([]string{at(1), at(2)}, []string{at(3), at(4)})
		case rng.IntN(8) == 0:
			w.net.Heal()
		case down < 0 && rng.IntN(8) == 0:
			down = n
			w.crash(nodes[n])
		case down >= 0 && rng.IntN(3) == 0:
			kept := rs[down].Encode()
			rs[down] = NewRegister(nil)
			if err := rs[down].Restore(kept); err != nil {
				t.Fatal(err)
			}
			cfg := w.config(fmt.Sprint("n", down+1))
			cfg.Register = rs[down]
			nodes[down] = w.start(down+1, cfg)
			down = -1
		case n != down:
			name := fmt.Sprint("name", rng.IntN(6))
			if rng.IntN(4) == 0 {
				rs[n].delete(name)
			} else {
				put(t, rs[n], name, fmt.Sprint("value", i))
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(rng.IntN(100))*time.Millisecond)
			_ = nodes[n].Announce(ctx, name)
			cancel()
		}
		time.Sleep(time.Duration(rng.IntN(3000)) * time.Millisecond)
	}
	w.net.Heal()
	if down >= 0 {
		cfg := w.config(fmt.Sprint("n", down+1))
		rs[down] = NewRegister(nil)
		cfg.Register = rs[down]
		nodes[down] = w.start(down+1, cfg)
	}
	w.within(2*time.Minute, "all agree", func() bool {
		return sameContent(rs) && alive("n1 n2 n3 n4", nodes...) && sameProcesses(nodes)
	})
	// Let false suspicions clear first. A node that is considered dead misses writes, and would write with an old version.
	set(good)
	time.Sleep(30 * time.Second)
	w.within(time.Minute, "all see each other", func() bool {
		return alive("n1 n2 n3 n4", nodes...) && sameProcesses(nodes)
	})
	for i, n := range nodes {
		put(t, rs[i], "last", fmt.Sprint(i))
		if err := n.Announce(t.Context(), "last"); err != nil {
			t.Fatal(err)
		}
	}
	for i, r := range rs {
		if v, _ := r.Get("last"); string(v) != "3" {
			t.Errorf("node %d has %q of the write that knew of all others", i, v)
		}
	}
}
