package cluster

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// Nodes have the same secrets in different orders, as during a rotation. They start together or staggered, with packet
// loss and temporary network partitions. Each must start at its first attempt, and all must converge to one cluster.
func TestSimultaneousStartsConverge(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	t.Parallel()
	for _, size := range []int{3, 5} {
		for i := range scale.Pick[uint64](1, 12) {
			seed := scale.FirstSeed() + i
			t.Run(fmt.Sprintf("%d nodes, seed %d", size, seed), func(t *testing.T) {
				inBubble(t, func(t *testing.T, w *world) { startTogether(t, w, size, seed) })
			})
		}
	}
}

func startTogether(t *testing.T, w *world, size int, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, uint64(size)))
	loss := []float64{0, 0.1, 0.2}[rng.IntN(3)]
	w.set(simnet.Conditions{DelayMin: time.Millisecond, DelayMax: 20 * time.Millisecond, Loss: loss})
	a, b := secret('a', 16), secret('b', 32)
	step := []time.Duration{0, 300 * time.Millisecond, 3 * time.Second}[rng.IntN(3)]
	for range rng.IntN(3) { // About half of the isolated nodes are seeds.
		w.net.Isolate(at(1 + rng.IntN(size)))
	}
	nodes := make([]*node, size)
	var starts sync.WaitGroup
	for i := range nodes {
		cfg := w.secured(fmt.Sprint("n", i+1), a, b)
		if rng.IntN(2) == 0 {
			cfg.Secrets = [][]byte{b, a}
		}
		starts.Go(func() {
			time.Sleep(time.Duration(i) * step)
			var err error
			if nodes[i], err = w.try(i+1, cfg); err != nil {
				t.Errorf("start of %s: %v", cfg.Name, err)
			}
		})
	}
	time.Sleep(time.Duration(5+rng.IntN(40)) * time.Second)
	w.net.Heal()
	starts.Wait()
	if t.Failed() {
		return
	}
	oneCluster := func() bool {
		return !slices.ContainsFunc(nodes, func(n *node) bool { return len(n.View().Members) != size })
	}
	w.within(2*time.Minute, "one cluster", oneCluster)
	time.Sleep(time.Minute)
	// Under heavy loss, gossip occasionally declares a live node dead for about a second. That does not count as a split.
	w.set(simnet.Conditions{})
	time.Sleep(10 * time.Second)
	if !oneCluster() {
		t.Error("the cluster has come apart again")
	}
}
