package cluster

import (
	"errors"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/jatah-io/jatah/internal/testkit/expect"
)

// seedError returns the HashSeedError that stopped a node, or nil.
func seedError(n *node) *HashSeedError {
	e, _ := errors.AsType[*HashSeedError](n.downError())
	return e
}

// selfSeeded configures a node that derives its own hash seed unless it finds a cluster.
func (w *world) selfSeeded(name string, join []string, secrets ...[]byte) Config {
	c := w.seeded(name, secrets...)
	c.Join = join
	return c
}

// A replayed packet advertises a dead process of an older cluster. It must not make any node shut down.
func TestNoNodeYieldsToADeadProcess(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		a, b := secret('a', 16), secret('b', 32)
		w.net.Partition([]string{at(1)}, []string{at(2), at(3)})
		old := w.start(1, w.selfSeeded("n1", nil, a, b))
		old.Cluster.mu.Lock() // The node may still change its metadata.
		kept := memberlist.Node{Name: old.wire, Addr: net.IPv4(10, 0, 0, 1), Port: 7946, Meta: old.metaBytes}
		old.Cluster.mu.Unlock()
		w.crash(old)
		w.net.Heal()
		time.Sleep(10 * time.Second)
		n2, n3 := w.start(2, w.selfSeeded("n2", nil, b, a)), w.start(3, w.selfSeeded("n3", []string{at(2)}, b, a))
		w.awaitMembers(time.Minute, "n2 n3", n2, n3)
		for range 3 {
			for _, n := range []*node{n2, n3} {
				expect.Equal(t, "NotifyAlive", (&delegate{n.gossip}).NotifyAlive(&kept), errMismatch)
			}
			time.Sleep(10 * time.Second)
		}
		w.wantMembers("n2 n3", n2, n3)
		// The node does shut down for a live process of the older cluster.
		restartingNode := w.start(1, w.selfSeeded("n1", nil, a, b))
		restartingNode.setMeta(func(m *meta) { m.SeedCreated = 1 })
		other := w.start(4, w.selfSeeded("n4", []string{at(1)}, a, b))
		w.awaitMembers(time.Minute, "n1 n4", restartingNode, other)
		_ = restartingNode.gossip.pushPull(n2.Addr())
		w.within(10*time.Second, "n2 gives up", func() bool { return seedError(n2) != nil })
	})
}

// A node starts alone, partitioned from a cluster of five, with a clock that makes it look older. When the partition
// heals, the single node must be the one that shuts down.
func TestNoClusterYieldsToASingleNode(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		a, b := secret('a', 16), secret('b', 32)
		var ns []*node
		for i := 1; i <= 5; i++ {
			ns = append(ns, w.start(i, w.selfSeeded(fmt.Sprint("n", i), []string{at(1), at(2)}, a, b)))
		}
		w.awaitMembers(time.Minute, "n1 n2 n3 n4 n5", ns...)
		w.net.Isolate(at(6))
		lonely := w.start(6, w.selfSeeded("n6", []string{at(1)}, b, a))
		lonely.setMeta(func(m *meta) { m.SeedCreated = 1 })
		time.Sleep(10 * time.Second)
		w.net.Heal()
		w.within(30*time.Second, "the lonely one gives up", func() bool { return seedError(lonely) != nil })
		time.Sleep(time.Minute)
		w.wantMembers("n1 n2 n3 n4 n5", ns...)
		back := w.start(6, w.selfSeeded("n6", []string{seedError(lonely).Addr}, b, a))
		w.awaitMembers(time.Minute, "n1 n2 n3 n4 n5 n6", append(ns, back)...)
	})
}
