package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/ring"
)

// secured configures a node with secrets.
func (w *world) secured(name string, secrets ...[]byte) Config {
	c := w.config(name)
	c.Secrets = secrets
	return c
}

// seeded configures a node that derives its hash seed from the secret.
func (w *world) seeded(name string, secrets ...[]byte) Config {
	c := w.secured(name, secrets...)
	c.SecretSeed = true
	return c
}

func TestHashSeedSurvivesSecretRotation(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		a, b := secret('a', 16), secret('b', 32)
		n1, n2 := w.start(1, w.seeded("n1", a)), w.start(2, w.seeded("n2", a))
		w.awaitMembers(time.Minute, "n1 n2", n1, n2)
		want := hashSeed(a, "jatah")
		for _, list := range [][][]byte{{a, b}, {b, a}, {b}} {
			for _, n := range []*node{n1, n2} {
				if err := n.SetSecrets(list); err != nil {
					t.Fatal(err)
				}
			}
		}
		// The nodes are replaced one by one, until none of the original ones is left.
		ns := []*node{n1, n2}
		for i := 3; i <= 6; i++ {
			cfg := w.seeded(fmt.Sprint("n", i), b)
			cfg.Join = []string{ns[0].addr, ns[1].addr}
			n := w.start(i, cfg)
			if n.cfg.Ring.Seed != want || n.meta.Seed != want {
				t.Fatalf("%s: seed %x, want %x", n.cfg.Name, n.cfg.Ring.Seed, want)
			}
			w.within(time.Minute, "three members", func() bool { return len(n.View().Members) == 3 })
			if err := ns[0].Leave(t.Context()); err != nil {
				t.Error(err)
			}
			w.crash(ns[0])
			ns = []*node{ns[1], n}
			w.within(time.Minute, "two members", func() bool { return len(n.View().Members) == 2 })
		}
	})
}

func TestSimultaneousStartsAgreeOnTheHashSeed(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		ns := make([]*node, 4)
		var wg sync.WaitGroup
		for i := range ns {
			wg.Go(func() { ns[i] = w.start(i+1, w.seeded(fmt.Sprint("n", i+1), secret('a', 16))) })
		}
		wg.Wait()
		w.awaitMembers(time.Minute, "n1 n2 n3 n4", ns...)
		for _, n := range ns {
			n.Cluster.mu.Lock()
			expect.Equal(t, "seed of "+n.cfg.Name, n.meta.Seed, hashSeed(secret('a', 16), "jatah"))
			expect.Equal(t, "age of the seed of "+n.cfg.Name, n.meta.SeedCreated, ns[0].meta.SeedCreated)
			n.Cluster.mu.Unlock()
		}
	})
}

func TestWithoutASecretTheSeedIsZero(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		if n := w.start(1, w.seeded("n1")); n.meta.Seed != 0 || n.meta.SeedPending {
			t.Errorf("seed = %x (pending: %v), want a final 0", n.meta.Seed, n.meta.SeedPending)
		}
		cfg := w.seeded("n2", secret('a', 16))
		cfg.Ring.Seed = 7
		if _, err := w.try(2, cfg); !errors.Is(err, ErrConfig) {
			t.Errorf("with a seed besides: got %v, want ErrConfig", err)
		}
	})
}

func TestSettingsCallbackErrorFailsStart(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		cfg := w.seeded("n1", secret('a', 16))
		cfg.Transport = w.transport(1)
		no := errors.New("no")
		_, err := Start(t.Context(), cfg, Events{Settings: func(s Settings) error {
			r := s.Ring
			expect.Equal(t, "ring", r, ring.Config{Seed: hashSeed(cfg.Secrets[0], "jatah"), Partitions: ring.DefaultPartitions})
			return no
		}})
		expect.Equal(t, "error of Start", err, no)
	})
}

// Two clusters with different first secrets meet. The members of the younger one stop and report an address of the
// older one. They join after a restart with that address, even if they had no seeds before.
func TestYoungerClusterYields(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		a, b := secret('a', 16), secret('b', 32)
		w.net.Partition([]string{at(1), at(2)}, []string{at(3), at(4)})
		old1 := w.start(1, w.selfSeeded("n1", []string{at(1), at(3)}, a, b))
		old2 := w.start(2, w.selfSeeded("n2", []string{at(1)}, a, b))
		time.Sleep(10 * time.Second)
		new3, new4 := w.start(3, w.selfSeeded("n3", nil, b, a)), w.start(4, w.selfSeeded("n4", []string{at(3)}, b, a))
		w.within(30*time.Second, "two clusters", func() bool {
			return alive("n1 n2", old1, old2) && alive("n3 n4", new3, new4)
		})
		if old1.meta.Seed == new3.meta.Seed {
			t.Fatal("they are not apart")
		}
		w.net.Heal()
		w.within(20*time.Second, "n3 gives up", func() bool { return seedError(new3) != nil })
		e := seedError(new3)
		expect.Equal[error](t, "error of n3", e, errMismatch)
		if !slices.Contains([]string{at(1), at(2)}, e.Addr) || strings.Contains(e.Error(), fmt.Sprint(old1.meta.Seed)) {
			t.Errorf("got %v, want an address of the older cluster, but not its seed", e)
		}
		again3 := w.start(3, w.selfSeeded("n3", []string{e.Addr}, b, a))
		w.within(30*time.Second, "n4 gives up as well", func() bool { return seedError(new4) != nil })
		again4 := w.start(4, w.selfSeeded("n4", []string{at(3), seedError(new4).Addr}, b, a))
		w.awaitMembers(20*time.Second, "n1 n2 n3 n4", old1, old2, again3, again4)
		w.wantMembers("n1 n2 n3 n4", old1, old2)
		expect.Equal(t, "seed of n3", again3.meta.Seed, hashSeed(a, "jatah"))
	})
}
