package cluster

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/lib/wire"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// backdate makes the losses that the nodes remember older, because a week is long even in virtual time.
func backdate(by time.Duration, nodes ...*node) {
	for _, n := range nodes {
		n.Cluster.mu.Lock()
		for name, l := range n.gossip.lost {
			l.since = l.since.Add(-by)
			n.gossip.lost[name] = l
		}
		n.Cluster.mu.Unlock()
	}
	time.Sleep(2 * antiEntropyInterval)
}

func TestWhenAFailedMemberIsForgotten(t *testing.T) {
	scale.SkipIfQuick(t)
	// kill asks for the proof at one node, as the engine does when a member stops responding.
	kill := func(w *world, witness, n *node) {
		w.crash(n)
		witness.Dead(w.t.Context(), n.cfg.Name, process(n.inc))
	}
	replace := func(w *world) *node { return w.start(4, w.config("n4")) }
	for name, c := range map[string]struct {
		story func(w *world, n1, n3 *node) (replacement *node)
		after time.Duration
	}{
		"crashed and replaced": {func(w *world, n1, n3 *node) *node { kill(w, n1, n3); return replace(w) }, leftRetention},
		"replaced, then killed": {func(w *world, n1, n3 *node) *node {
			n4 := replace(w)
			time.Sleep(10 * time.Second)
			kill(w, n1, n3)
			return n4
		}, leftRetention},
		"replaced, then scaled down": {func(w *world, n1, n3 *node) *node {
			kill(w, n1, n3)
			n4 := replace(w)
			time.Sleep(15 * time.Second)
			_ = n4.Leave(w.t.Context())
			return nil
		}, leftRetention},
		// The alert JatahNodeMissing needs this one.
		"crashed": {func(w *world, n1, n3 *node) *node { kill(w, n1, n3); return nil }, failedRetention},
		// This one still runs, so a rotation of the secret would lock it out.
		"cut off and replaced": {func(w *world, n1, n3 *node) *node {
			w.net.Isolate(n3.addr)
			n1.Dead(w.t.Context(), "n3", process(n3.inc))
			return replace(w)
		}, failedRetention},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, w *world) {
				n1, n2, n3 := w.three()
				time.Sleep(20 * time.Second)
				nodes := []*node{n1, n2}
				if n4 := c.story(w, n1, n3); n4 != nil {
					nodes = append(nodes, n4)
				}
				time.Sleep(20 * time.Second)
				backdate(c.after-2*time.Minute, nodes...)
				for _, n := range nodes {
					if lost := n.View().Lost; len(lost) == 0 || lost[0].Name != "n3" {
						t.Errorf("%s has forgotten n3 too early", n.cfg.Name)
					}
				}
				backdate(2*time.Minute, nodes...)
				w.within(2*time.Minute, "all forget", func() bool { return lostNames(n1.View())+lostNames(n2.View()) == "" })
			})
		})
	}
}

// A node that lacks the proof remembers a member until it is told to forget.
func TestAReportWithoutProofDoesNotBringAReplacedMemberBack(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n1, _, n3 := w.three()
		time.Sleep(5 * time.Second)
		report := wire.Marshal(&sharedState{
			Lost: []sharedLost{{Name: "n3", Addr: n3.addr, Incarnation: n3.inc, Age: 2 * leftRetention, FormerSize: 3}}})
		w.crash(n3)
		n1.Dead(t.Context(), "n3", process(n3.inc))
		w.start(4, w.config("n4"))
		backdate(leftRetention, n1)
		n1.gossip.mergeState(report)
		time.Sleep(time.Second)
		w.wantLost("", n1)
	})
}
