package cluster

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/jatah-io/jatah/cluster/internal/rpc"
	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

func TestNodesFindEachOther(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2, n3 := w.three()
		for _, n := range []*node{n1, n2, n3} {
			v := n.View()
			got, _ := v.Member("n2")
			want := Member{Name: "n2", Addr: at(2), Incarnation: n2.inc, HTTP: "n2.example:80", Version: "v1",
				Protocol: protocolVersion}
			expect.Equal(t, "n2 as seen by "+v.Self, got, want, cmpopts.IgnoreFields(want, "settle", "grace"))
			n.mu.Lock()
			for i, v := range n.views {
				expect.Equal(t, "number of the view", v.Seq, uint64(i+1))
			}
			if len(n.views) == 0 || n.views[len(n.views)-1] != v {
				t.Errorf("%s: the last view was not delivered", v.Self)
			}
			n.mu.Unlock()
		}
	})
}

func TestCrashIsSeenAndForgotten(t *testing.T) {
	scale.SkipIfQuick(t)
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2, n3 := w.three()
		w.crash(n2)
		w.awaitMembers(15*time.Second, "n1 n3", n1, n3)
		w.wantLost("n2", n1, n3)
		// A node that joins later must learn of the lost member, and of its age.
		time.Sleep(20 * time.Second)
		n4 := w.start(4, w.config("n4"))
		w.wantLost("n2", n4)
		expect.InRange(t, "age of the loss", time.Since(n4.View().Lost[0].Since), 20*time.Second, 35*time.Second)
		w.awaitMembers(time.Minute, "n1 n3 n4", n1, n3, n4)
		expect.Equal(t, "Forget of a live member", n3.Forget("n1"), errAlive)
		expect.Equal(t, "Forget of an unknown name", n3.Forget("n7"), rpc.ErrUnknownMember)
		expect.Equal(t, "Forget of the lost member", n3.Forget("n2"), nil)
		w.within(2*time.Second, "all forget", func() bool {
			return lostNames(n1.View())+lostNames(n3.View())+lostNames(n4.View()) == ""
		})
		time.Sleep(2 * time.Minute) // and no push/pull restores it
		w.wantLost("", n1, n3, n4)
	})
}

func (w *world) set(c simnet.Conditions) {
	w.t.Helper()
	if err := w.net.Set(c); err != nil {
		w.t.Fatal(err)
	}
}

func TestNetworkPartitionHeals(t *testing.T) {
	scale.SkipIfQuick(t)
	scale.SkipUnderRace(t)
	for _, split := range []time.Duration{20 * time.Second, scale.Pick(2*time.Minute, 2*time.Hour)} {
		t.Run(split.String(), func(t *testing.T) {
			inBubble(t, func(t *testing.T, w *world) {
				n1, n2, n3 := w.three()
				w.net.Partition([]string{at(1), at(2)}, []string{at(3)})
				time.Sleep(split)
				w.wantMembers("n1 n2", n1, n2)
				w.wantMembers("n3", n3)
				w.net.Heal()
				w.awaitMembers(time.Second, "n1 n2 n3", n1, n2, n3)
				w.wantLost("", n1, n3)
			})
		})
	}
}

// Even if the seeds are permanently gone, nodes retry the last known addresses.
func TestNetworkPartitionHealsWithoutSeeds(t *testing.T) {
	scale.SkipIfQuick(t)
	inBubble(t, func(t *testing.T, w *world) {
		w.three()
		n4, n5 := w.start(4, w.config("n4")), w.start(5, w.config("n5"))
		w.awaitMembers(time.Minute, "n1 n2 n3 n4 n5", n4, n5)
		for i := range 3 {
			w.net.Isolate(at(i + 1))
		}
		w.net.Cut(at(4), at(5))
		w.net.Cut(at(5), at(4))
		time.Sleep(120 * time.Second)
		w.wantMembers("n4", n4)
		w.wantMembers("n5", n5)
		w.net.Mend(at(4), at(5))
		w.net.Mend(at(5), at(4))
		w.awaitMembers(time.Minute, "n4 n5", n4, n5)
	})
}

func TestNodeStartsAloneAndFindsTheSeedLater(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n3 := w.start(3, w.config("n3"))
		w.wantMembers("n3", n3)
		time.Sleep(5 * time.Minute)
		n1 := w.start(1, Config{Name: "n1", Logger: n3.cfg.Logger}) // has no seeds
		w.awaitMembers(time.Minute, "n1 n3", n1, n3)
	})
}

// Many nodes join and then leave. All views must agree after the changes.
func TestManyJoinAndLeave(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	inBubble(t, func(t *testing.T, w *world) {
		var nodes []*node
		size := scale.Pick(9, 16)
		cfg := func(i int) Config { return w.joining(fmt.Sprint("n", i), at(1), at(2), at(3), at(size)) }
		for i := 1; i <= size; i++ {
			nodes = append(nodes, w.start(i, cfg(i)))
		}
		w.awaitEachOther(20*time.Second, nodes)
		for len(nodes) > 3 {
			first := nodes[0]
			nodes = nodes[1:]
			if err := first.Leave(t.Context()); err != nil {
				t.Errorf("leave: %v", err)
			}
			_ = first.Close()
		}
		w.awaitEachOther(20*time.Second, nodes)
		started := make(chan *node)
		for i := 21; i <= 24; i++ {
			go func() { started <- w.start(i, cfg(i)) }()
		}
		for range 4 {
			nodes = append(nodes, <-started)
		}
		w.awaitEachOther(20*time.Second, nodes)
	})
}

func TestLeaveAndCloseAreIdempotent(t *testing.T) {
	scale.SkipIfQuick(t)
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2, _ := w.three()
		leave := func() error { return n1.Leave(t.Context()) }
		for i, call := range []func() error{leave, leave, n1.Close, n1.Close, leave} {
			expect.Equal(t, fmt.Sprint("error of call ", i), call(), nil)
			time.Sleep(2 * antiEntropyInterval) // the background loops see each state
		}
		var both sync.WaitGroup
		both.Go(func() { _ = n2.Leave(t.Context()) })
		both.Go(func() { _ = n2.Close() })
		both.Wait()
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
		_, n2, n3 := w.three()
		w.net.Partition([]string{at(1), at(2)}, []string{at(3)})
		_ = n2.Leave(t.Context())
		_ = n2.Close()
		time.Sleep(40 * time.Second)
		w.wantLost("n1, n2", n3)
		w.net.Heal()
		w.within(time.Minute, "n3 knows that n2 left", func() bool { return lostNames(n3.View()) == "n2 left" })
	})
}

func TestForgetReachesAPartitionedMember(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2, n3 := w.three()
		w.crash(n2)
		w.awaitMembers(15*time.Second, "n1 n3", n1, n3)
		w.net.Partition([]string{at(1)}, []string{at(3)})
		w.within(30*time.Second, "the partition is detected", func() bool { return alive("n1", n1) && alive("n3", n3) })
		if err := n3.Forget("n2"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * forgetTimeout)
		w.net.Heal()
		w.awaitMembers(time.Minute, "n1 n3", n1, n3)
		time.Sleep(time.Minute)
		w.wantLost("", n1, n3)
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
		w.awaitMembers(15*time.Second, "n1 n3", n1, n3)
		w.wantLost("", n1)
	})
}
