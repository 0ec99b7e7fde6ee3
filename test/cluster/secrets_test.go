package clustertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func secretOf(c byte) []byte { return bytes.Repeat([]byte{c}, 32) }

// calm says that all decisions were made from escrow or by the owner, and that none went beyond the limit.
func (b *bubble) calm(what string) {
	b.t.Helper()
	if x := b.overAdmission(); x > tolerance {
		b.t.Errorf("seed %d: %s: %.3f tokens beyond the limit", b.seed, what, x)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for src, n := range b.bySource {
		if isFallback(src) {
			b.t.Errorf("seed %d: %s: %d of %d decisions by %v, want none", b.seed, what, n, b.offered, src)
		}
	}
}

// Five nodes under load change their secret in three steps. No packet is dropped, no fallback decides, and both
// promises hold.
func TestSecretsChangeUnderLoad(t *testing.T) {
	t.Parallel()
	limit := jatah.Limit{Name: "api", Rate: jatah.PerSecond(50), Burst: 40}
	inBubble(t, 1, limit, scale.Pick(5, 20), func(b *bubble) {
		old, next := secretOf('a'), secretOf('b')
		b.tune = func(c *jatah.Config) { c.Secret = old }
		b.start(5)
		b.generate()
		b.offer(100 * float64(len(b.keys)))
		time.Sleep(2 * time.Second)
		for _, list := range [][][]byte{{old, next}, {next, old}, {next}} {
			for _, h := range b.hosts {
				if err := h.node().SetSecrets(list...); err != nil {
					t.Fatal(err)
				}
				time.Sleep(700 * time.Millisecond)
			}
		}
		time.Sleep(2 * time.Second)
		b.calm("changing secrets")
		for _, h := range b.hosts {
			s := h.node().Inspect().Stats()
			expect.Has(t, h.name, s, expect.Values{"Members": 5, "MembersFailed": 0})
			expect.Equal(t, "foreign packets at "+h.name, s.Dropped["foreign"], 0)
			// Gossip may miss a node. The next exchange of the whole state then tells it.
			stale := func(m inspect.MemberInfo) bool {
				return !slices.Equal(m.Secrets, []string{cluster.Fingerprint(next)})
			}
			for waited := 0; slices.ContainsFunc(h.node().Inspect().Info().Members, stale); waited++ {
				if time.Sleep(time.Second); waited == 120 {
					t.Fatalf("%s has not heard of all new secrets: %+v", h.name, h.node().Inspect().Info().Members)
				}
			}
		}
		b.mu.Lock()
		defer b.mu.Unlock()
		for key, m := range b.meters {
			if least := 0.9 * 50 * 14; float64(m.admitted) < least {
				t.Errorf("%s: %d admitted, want %.0f", key, m.admitted, least)
			}
		}
	})
}

func TestSetSecretsRejectsWhatItCannotBecome(t *testing.T) {
	inBubble(t, 1, slow(10, jatah.Auto, jatah.FallbackShare), 1, func(b *bubble) {
		b.add(1)
		n := b.hosts[0].open().node
		expect.Is(t, "of a node without any", n.SetSecrets(secretOf('a')), jatah.ErrConfig)
		alone := testnode.Open(b.t, jatah.Config{Node: "alone"})
		expect.Is(t, "of a node alone", alone.SetSecrets(secretOf('a')), jatah.ErrConfig)
		if _, err := jatah.Start(context.Background(), jatah.Config{Node: "x", Bind: "127.0.0.1:0",
			ExtraSecrets: [][]byte{secretOf('a')}}); !errors.Is(err, jatah.ErrConfig) {
			t.Errorf("ExtraSecrets without Secret: got %v, want ErrConfig", err)
		}
	})
}

// The secret decides which node owns a key. Without a secret, the owners are always the same.
func TestPlacementDependsOnTheSecret(t *testing.T) {
	owners := func(secret []byte) (list []string) {
		inBubble(t, 3, slow(10, jatah.Strict, jatah.FallbackShare), 1, func(b *bubble) {
			b.tune = func(c *jatah.Config) { c.Secret = secret }
			b.start(3)
			for i := range 60 {
				st := peek(b.t, b.hosts[0].limiter(), fmt.Sprint(i))
				list = append(list, st.Owner)
			}
		})
		return list
	}
	none, a, again, other := owners(nil), owners(secretOf('a')), owners(secretOf('a')), owners(secretOf('b'))
	expect.Equal(t, "owners under the same secret", again, a)
	if slices.Equal(none, a) || slices.Equal(a, other) {
		t.Errorf("owners without a secret and under two secrets should differ:\n%v\n%v\n%v", none, a, other)
	}
}

// A state file stays valid under another hash seed, because keys are placed when the file is read.
func TestStateIsReadUnderAnotherSeed(t *testing.T) {
	t.Parallel()
	dirs := map[string]string{}
	for i := range 3 {
		dirs[fmt.Sprint("n", i+1)] = t.TempDir()
	}
	const keys, each = 12, 7
	inBubble(t, 4, slow(50, jatah.Auto, jatah.FallbackShare), 1, func(b *bubble) {
		b.add(3)
		for round, secret := range [][]byte{secretOf('a'), secretOf('b'), nil} {
			b.tune = func(c *jatah.Config) { c.Secret, c.StateDir = secret, dirs[c.Node] }
			b.startAll(0)
			for i := range keys {
				lim := b.hosts[i%3].limiter()
				st, err := lim.Peek(context.Background(), fmt.Sprint(i))
				if want := int64(50 - round*each); err != nil || st.Remaining != want {
					t.Errorf("round %d, key %d: %+v, %v; want %d left", round+1, i, st, err, want)
				}
				for range each {
					if d := lim.Take(context.Background(), fmt.Sprint(i), 1); !d.OK {
						t.Errorf("round %d, key %d: got %v, want allowed", round+1, i, d)
					}
				}
			}
			time.Sleep(9 * time.Second) // escrow that is not used has been given back
			b.stopAll(true)
			time.Sleep(30 * time.Second)
		}
	})
}
