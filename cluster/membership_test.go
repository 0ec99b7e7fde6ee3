package cluster

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

func TestNodesFindEachOther(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2, n3 := w.three()
		for _, n := range []*node{n1, n2, n3} {
			v := n.View()
			if m, ok := v.Member("n2"); !ok || m.HTTP != "n2.example:80" || m.Version != "v1" || m.Addr != at(2) ||
				m.Incarnation != n2.inc || m.Protocol != Protocol {
				t.Errorf("%s sees %+v", v.Self, m)
			}
			n.mu.Lock()
			for i, v := range n.views {
				if v.Seq != uint64(i+1) {
					t.Errorf("view %d delivered as number %d", v.Seq, i+1)
				}
			}
			if len(n.views) == 0 || n.views[len(n.views)-1] != v {
				t.Errorf("%s: the last view was not delivered", v.Self)
			}
			n.mu.Unlock()
		}
	})
}

func TestCrashIsSeenAndForgotten(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2, n3 := w.three()
		w.crash(n2)
		took := w.within(15*time.Second, "n2 is lost", func() bool { return alive("n1 n3", n1, n3) })
		t.Logf("seen after %v", took)
		if a, b := lostNames(n1.View()), lostNames(n3.View()); a != "n2" || b != "n2" {
			t.Fatalf("lost: %q and %q", a, b)
		}
		// A node that joins later must learn of the lost member, and of its age.
		time.Sleep(20 * time.Second)
		n4 := w.start(4, w.config("n4"))
		if got := n4.View().Lost; len(got) != 1 || got[0].Name != "n2" || got[0].Left ||
			time.Since(got[0].Since) < 20*time.Second || time.Since(got[0].Since) > 35*time.Second {
			t.Errorf("the newcomer knows of lost %+v", got)
		}
		w.within(time.Minute, "n4 is seen", func() bool { return alive("n1 n3 n4", n1, n3, n4) })
		if err := n3.Forget("n1"); !errors.Is(err, ErrAlive) {
			t.Errorf("forgetting a live member: %v", err)
		}
		if err := n3.Forget("n7"); !errors.Is(err, ErrUnknownMember) {
			t.Errorf("forgetting nobody: %v", err)
		}
		if err := n3.Forget("n2"); err != nil {
			t.Fatal(err)
		}
		w.within(2*time.Second, "all forget", func() bool {
			return lostNames(n1.View())+lostNames(n3.View())+lostNames(n4.View()) == ""
		})
		time.Sleep(2 * time.Minute) // and no push/pull restores it
		if got := lostNames(n1.View()) + lostNames(n3.View()) + lostNames(n4.View()); got != "" {
			t.Errorf("came back: %q", got)
		}
	})
}

func (w *world) set(c simnet.Conditions) {
	w.t.Helper()
	if err := w.net.Set(c); err != nil {
		w.t.Fatal(err)
	}
}

func TestNetworkPartitionHeals(t *testing.T) {
	scale.SkipUnderRace(t)
	for _, split := range []time.Duration{20 * time.Second, scale.Pick(2*time.Minute, 2*time.Hour)} {
		t.Run(split.String(), func(t *testing.T) {
			inBubble(t, func(t *testing.T, w *world) {
				n1, n2, n3 := w.three()
				w.net.Partition([]string{at(1), at(2)}, []string{at(3)})
				time.Sleep(split)
				if !alive("n1 n2", n1, n2) || !alive("n3", n3) {
					t.Fatalf("during the partition: %s, %s, %s", names(n1.View()), names(n2.View()), names(n3.View()))
				}
				w.net.Heal()
				took := w.within(time.Second, "whole again", func() bool { return alive("n1 n2 n3", n1, n2, n3) })
				t.Logf("whole %v after the network was", took)
				if got := lostNames(n1.View()) + lostNames(n3.View()); got != "" {
					t.Errorf("still lost: %q", got)
				}
			})
		})
	}
}

// Even if the seeds are permanently gone, nodes retry the last known addresses.
func TestNetworkPartitionHealsWithoutSeeds(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.three()
		n4, n5 := w.start(4, w.config("n4")), w.start(5, w.config("n5"))
		w.within(time.Minute, "five members", func() bool { return alive("n1 n2 n3 n4 n5", n4, n5) })
		for i := range 3 {
			w.net.Isolate(at(i + 1))
		}
		w.net.Cut(at(4), at(5))
		w.net.Cut(at(5), at(4))
		time.Sleep(120 * time.Second)
		if !alive("n4", n4) || !alive("n5", n5) {
			t.Fatalf("during the partition: %s, %s", names(n4.View()), names(n5.View()))
		}
		w.net.Mend(at(4), at(5))
		w.net.Mend(at(5), at(4))
		w.within(time.Minute, "n4 and n5 again", func() bool { return alive("n4 n5", n4, n5) })
	})
}

func TestNodeStartsAloneAndFindsTheSeedLater(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n3 := w.start(3, w.config("n3"))
		if names(n3.View()) != "n3" {
			t.Fatalf("sees %s", names(n3.View()))
		}
		time.Sleep(5 * time.Minute)
		n1 := w.start(1, Config{Name: "n1", Logger: n3.cfg.Logger}) // has no seeds
		w.within(time.Minute, "two members", func() bool { return alive("n1 n3", n1, n3) })
	})
}

// Sixteen nodes join and then leave. All views must agree after the changes.
func TestManyJoinAndLeave(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T, w *world) {
		var nodes []*node
		check := func(n int, when string) {
			t.Helper()
			w.within(20*time.Second, when, func() bool {
				for _, node := range nodes {
					if len(node.View().Members) != n {
						return false
					}
				}
				return true
			})
			for _, node := range nodes {
				v := node.View()
				if names(v) != names(nodes[0].View()) {
					t.Fatalf("%s: %s has other members", when, v.Self)
				}
			}
		}
		cfg := func(i int) Config {
			c := w.config(fmt.Sprint("n", i))
			c.Join = []string{at(1), at(2), at(3), at(16)}
			return c
		}
		for i := 1; i <= 16; i++ {
			nodes = append(nodes, w.start(i, cfg(i)))
		}
		check(16, "all have joined")
		for len(nodes) > 3 {
			first := nodes[0]
			nodes = nodes[1:]
			if err := first.Leave(t.Context()); err != nil {
				t.Errorf("leave: %v", err)
			}
			_ = first.Close()
		}
		check(3, "all but three have left")
		started := make(chan *node)
		for i := 21; i <= 24; i++ {
			go func() { started <- w.start(i, cfg(i)) }()
		}
		for range 4 {
			nodes = append(nodes, <-started)
		}
		check(7, "three have become seven")
	})
}

func TestLeaveAndCloseAreIdempotent(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2, n3 := w.three()
		for range 2 {
			if err := n1.Leave(t.Context()); err != nil {
				t.Error(err)
			}
		}
		for range 2 {
			if err := n1.Close(); err != nil {
				t.Error(err)
			}
		}
		if err := n1.Leave(t.Context()); err != nil {
			t.Error(err)
		}
		done := make(chan bool)
		go func() { _ = n2.Leave(t.Context()); done <- true }()
		go func() { _ = n2.Close(); done <- true }()
		<-done
		<-done
		_ = n3
	})
}

func TestLeaveIsRecognizedUnderLoss(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2, n3 := w.three()
		w.set(simnet.Conditions{Loss: 0.2, DelayMin: time.Millisecond, DelayMax: 5 * time.Millisecond})
		if err := n2.Leave(t.Context()); err != nil {
			t.Errorf("leave: %v", err)
		}
		_ = n2.Close()
		time.Sleep(20 * time.Second)
		for _, n := range []*node{n1, n3} {
			if got := lostNames(n.View()); !strings.Contains(got, "n2 left") {
				t.Errorf("%s has lost %q", n.View().Self, got)
			}
		}
	})
}

// A member that missed the leave message learns of it from the others.
func TestLeaveIsLearnedFromOtherMembers(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2, n3 := w.three()
		w.net.Partition([]string{at(1), at(2)}, []string{at(3)})
		_ = n2.Leave(t.Context())
		_ = n2.Close()
		time.Sleep(40 * time.Second)
		if got := lostNames(n3.View()); got != "n1, n2" {
			t.Fatalf("n3 has lost %q", got)
		}
		w.net.Heal()
		w.within(time.Minute, "n3 knows that n2 left", func() bool { return lostNames(n3.View()) == "n2 left" })
		_ = n1
	})
}

func TestForgetReachesAPartitionedMember(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2, n3 := w.three()
		w.crash(n2)
		w.within(15*time.Second, "n2 is lost", func() bool { return alive("n1 n3", n1, n3) })
		w.net.Partition([]string{at(1)}, []string{at(3)})
		w.within(30*time.Second, "the partition is detected", func() bool { return alive("n1", n1) && alive("n3", n3) })
		if err := n3.Forget("n2"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * forgetTimeout)
		w.net.Heal()
		w.within(time.Minute, "whole again", func() bool { return alive("n1 n3", n1, n3) })
		time.Sleep(time.Minute)
		if a, b := lostNames(n1.View()), lostNames(n3.View()); a != "" || b != "" {
			t.Errorf("lost: %q and %q", a, b)
		}
	})
}

// Another node may forget a failed member before this node has detected the failure.
func TestForgottenBeforeItIsLost(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2, n3 := w.three()
		w.crash(n2)
		if _, err := n3.sendControl(t.Context(), n3.snap.Load().byName["n1"],
			control{Op: opForget, Name: "n2", Proc: process(n2.inc)}); err != nil {
			t.Fatal(err)
		}
		w.within(15*time.Second, "n2 is gone", func() bool { return alive("n1 n3", n1, n3) })
		if got := lostNames(n1.View()); got != "" {
			t.Errorf("n1 has lost %q", got)
		}
	})
}
