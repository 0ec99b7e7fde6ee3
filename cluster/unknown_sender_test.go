package cluster

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah/cluster/internal/rpc"
)

// A packet from an unknown process triggers a push/pull with a member. A flood of such packets triggers at most one per
// second.
func TestUnknownSenderTriggersAPushPull(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2, _ := w.three()
		stranger := w.start(4, w.joining("n4"))
		stray := stranger.rpc.Open(rpc.PeerConfig{
			Incarnation: n1.inc, Path: datagramPath{g: stranger.gossip, p: n2.snap.Load().byName["n1"]},
		})
		before := n2.rpc.Stats().LargeOut
		for range 1000 {
			_ = stray.Send(nil)
			time.Sleep(3 * time.Millisecond)
		}
		if got := n1.counters.unknownSenders.Load(); got < 3 || got > 4 {
			t.Errorf("%d push/pulls in three seconds of unknown packets, want one a second", got)
		}
		if n2.rpc.Stats().LargeOut != before || n2.counters.unknownSenders.Load() != 0 {
			t.Error("a node that received no unknown sender ran a push/pull")
		}
	})
}

// A packet from a process that is considered dead makes the node contact that process directly.
func TestSenderConsideredDeadIsContactedDirectly(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, n2, n3 := w.three()
		w.crash(n3)
		w.awaitMembers(30*time.Second, "n1 n2", n1, n2)
		a, ok := n1.gossip.pushPullTarget(process(n3.inc))
		if !ok || a.String() != at(3) {
			t.Errorf("target %v, %v for the dead n3, want its own address %s", a, ok, at(3))
		}
		if a, ok := n1.gossip.pushPullTarget(9); !ok || a.String() != at(2) {
			t.Errorf("target %v, %v for a process it never knew, want the other member %s", a, ok, at(2))
		}
		if _, ok := n1.gossip.pushPullTarget(process(n2.inc)); ok {
			t.Error("got a target for a member that is alive")
		}
	})
}
