package cluster

import (
	"errors"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
)

// gone returns the HashSeedError that stopped a node, or nil.
func gone(n *node) *HashSeedError {
	n.mu.Lock()
	defer n.mu.Unlock()
	var e *HashSeedError
	errors.As(n.down, &e)
	return e
}

// apart configures a node that makes its own hash seed unless it finds a cluster.
func (w *world) apart(name string, join []string, secrets ...[]byte) Config {
	c := w.seeded(name, secrets...)
	c.Join = join
	return c
}

// A replayed packet tells of a dead process of an older cluster. No node stops because of it.
func TestNobodyGivesUpForADeadProcess(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		a, b := secret('a', 16), secret('b', 32)
		w.net.Partition([]string{at(1)}, []string{at(2), at(3)})
		old := w.start(1, w.apart("n1", nil, a, b))
		old.Cluster.mu.Lock() // The node may still change its metadata.
		kept := memberlist.Node{Name: old.wire, Addr: net.IPv4(10, 0, 0, 1), Port: 7946, Meta: old.metaBytes}
		old.Cluster.mu.Unlock()
		w.crash(old)
		w.net.Heal()
		time.Sleep(10 * time.Second)
		n2, n3 := w.start(2, w.apart("n2", nil, b, a)), w.start(3, w.apart("n3", []string{at(2)}, b, a))
		w.within(time.Minute, "two members", func() bool { return alive("n2 n3", n2, n3) })
		for range 3 {
			for _, n := range []*node{n2, n3} {
				if err := (&delegate{n.Cluster}).NotifyAlive(&kept); !errors.Is(err, ErrMismatch) {
					t.Errorf("%v", err)
				}
			}
			time.Sleep(10 * time.Second)
		}
		if gone(n2) != nil || gone(n3) != nil || !alive("n2 n3", n2, n3) {
			t.Errorf("%v, %v", gone(n2), gone(n3))
		}
		// The node does stop for a living process of the older cluster.
		again := w.start(1, w.apart("n1", nil, a, b))
		again.setMeta(func(m *meta) { m.SeedCreated = 1 })
		other := w.start(4, w.apart("n4", []string{at(1)}, a, b))
		w.within(time.Minute, "two others", func() bool { return alive("n1 n4", again, other) })
		_ = again.pushPull(n2.Addr())
		w.within(10*time.Second, "n2 gives up", func() bool { return gone(n2) != nil })
	})
}

// A node starts alone, cut off from a cluster of five. Its clock says that it is older. When they meet, the single node
// must be the one that stops.
func TestNoClusterGivesUpForALonelyNode(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		a, b := secret('a', 16), secret('b', 32)
		var ns []*node
		for i := 1; i <= 5; i++ {
			ns = append(ns, w.start(i, w.apart(fmt.Sprint("n", i), []string{at(1), at(2)}, a, b)))
		}
		w.within(time.Minute, "five members", func() bool { return alive("n1 n2 n3 n4 n5", ns...) })
		w.net.Isolate(at(6))
		lonely := w.start(6, w.apart("n6", []string{at(1)}, b, a))
		lonely.setMeta(func(m *meta) { m.SeedCreated = 1 })
		time.Sleep(10 * time.Second)
		w.net.Heal()
		w.within(30*time.Second, "the lonely one gives up", func() bool { return gone(lonely) != nil })
		time.Sleep(time.Minute)
		for _, n := range ns {
			if gone(n) != nil {
				t.Errorf("%s: %v", n.cfg.Name, gone(n))
			}
		}
		back := w.start(6, w.apart("n6", []string{gone(lonely).Addr}, b, a))
		w.within(time.Minute, "six members", func() bool { return alive("n1 n2 n3 n4 n5 n6", append(ns, back)...) })
	})
}
