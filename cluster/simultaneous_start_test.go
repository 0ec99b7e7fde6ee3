package cluster

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah/cluster/simnet"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// restartingNode restarts after each HashSeedError, as the server does.
type restartingNode struct {
	w       *world
	i       int
	cfg     Config
	mu      sync.Mutex
	now     *node
	starts  int
	restart time.Time // the last one
}

// run keeps the node running until the test ends.
func (a *restartingNode) run(stop <-chan struct{}) {
	for {
		cfg := a.cfg
		n, err := a.w.try(a.i, cfg)
		if err != nil {
			if !errors.Is(err, errMismatch) && !errors.Is(err, errNameTaken) {
				a.w.t.Errorf("start of %s: got %v, want errMismatch or errNameTaken", a.cfg.Name, err)
				return
			}
			select {
			case <-stop:
				return
			case <-time.After(time.Second):
			}
			continue
		}
		a.mu.Lock()
		a.now, a.restart = n, time.Now()
		a.starts++
		a.mu.Unlock()
		for {
			if down := n.downError(); down != nil {
				var seedErr *HashSeedError
				_ = n.Close()
				if errors.As(down, &seedErr) && !slices.Contains(a.cfg.Join, seedErr.Addr) {
					a.cfg.Join = append(slices.Clone(a.cfg.Join), seedErr.Addr)
				}
				break
			}
			select {
			case <-stop:
				return
			case <-time.After(100 * time.Millisecond):
			}
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// Nodes have the same secrets in different orders, as during a rotation. They start together or staggered, with packet
// loss and temporary network partitions. They must converge to one cluster with one hash seed, without endless
// restarts.
func TestSimultaneousStartsConverge(t *testing.T) {
	scale.SkipIfSmall(t)
	scale.SkipUnderRace(t)
	t.Parallel()
	for _, size := range []int{3, 5} {
		for i := range scale.Pick[uint64](1, 12) {
			seed := scale.FirstSeed() + i
			t.Run(fmt.Sprintf("%d nodes, seed %d", size, seed), func(t *testing.T) {
				inBubble(t, func(t *testing.T, w *world) { beginTogether(t, w, size, seed) })
			})
		}
	}
}

func beginTogether(t *testing.T, w *world, size int, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, uint64(size)))
	loss := []float64{0, 0.1, 0.2}[rng.IntN(3)]
	w.set(simnet.Conditions{DelayMin: time.Millisecond, DelayMax: 20 * time.Millisecond, Loss: loss})
	a, b := secret('a', 16), secret('b', 32)
	step := []time.Duration{0, 300 * time.Millisecond, 3 * time.Second}[rng.IntN(3)]
	for range rng.IntN(3) { // About half of the isolated nodes are seeds.
		w.net.Isolate(at(1 + rng.IntN(size)))
	}
	stop := make(chan struct{})
	var all []*restartingNode
	var wg sync.WaitGroup
	for i := range size {
		cfg := w.seeded(fmt.Sprint("n", i+1), a, b)
		if rng.IntN(2) == 0 {
			cfg.Secrets = [][]byte{b, a}
		}
		x := &restartingNode{w: w, i: i + 1, cfg: cfg}
		all = append(all, x)
		wg.Go(func() { time.Sleep(time.Duration(i) * step); x.run(stop) })
	}
	defer wg.Wait()
	defer close(stop)
	time.Sleep(time.Duration(5+rng.IntN(40)) * time.Second)
	w.net.Heal()
	var nodes []*node
	one := func() bool {
		nodes = nodes[:0]
		for _, x := range all {
			x.mu.Lock()
			n := x.now
			x.mu.Unlock()
			if n == nil || len(n.View().Members) != size {
				return false
			}
			nodes = append(nodes, n)
		}
		return true
	}
	w.within(2*time.Minute, "one cluster", one)
	healed := time.Now()
	time.Sleep(time.Minute)
	// Under heavy loss, gossip occasionally declares a live node dead for about a second. That does not count as a split.
	w.set(simnet.Conditions{})
	time.Sleep(10 * time.Second)
	if !one() {
		t.Error("it has come apart again")
	}
	for i, n := range nodes {
		n.Cluster.mu.Lock()
		expect.Equal(t, "hash seed of "+n.cfg.Name, n.meta.Seed, nodes[0].meta.Seed)
		n.Cluster.mu.Unlock()
		all[i].mu.Lock()
		if all[i].starts > 4 || all[i].restart.After(healed) {
			t.Errorf("%s: %d starts", n.cfg.Name, all[i].starts)
		}
		all[i].mu.Unlock()
	}
}
