package local

import (
	"strings"
	"testing"
	"time"
)

// Each peer is set up correctly: a burst of 100 lets exactly 100 requests pass for each key.
func TestEachPeerAdmitsItsLimit(t *testing.T) {
	const tokens = 100
	for _, p := range peers() {
		t.Run(strings.ReplaceAll(p.name, "/", "_"), func(t *testing.T) {
			s, err := p.open(t.Context(), quota{tokens, 1000 * time.Hour}, 2)
			if err != nil {
				t.Fatal(err)
			}
			defer s.close()
			if p.blocks {
				if !s.take("a") {
					t.Error("it is said to delay, but denies")
				}
				return
			}
			for _, key := range []string{"a", "b"} {
				got, spentOn := 0, 0
				for range 3 * tokens {
					if s.take(key) {
						got++
					} else {
						spentOn++
					}
				}
				if got != tokens || spentOn != 2*tokens {
					t.Errorf("key %s: %d of %d admitted, want %d", key, got, 3*tokens, tokens)
				}
			}
		})
	}
}

// No peer denies under the ample limit. No peer admits a second request under the spent limit.
func TestAmpleAndSpent(t *testing.T) {
	for _, p := range peers() {
		t.Run(strings.ReplaceAll(p.name, "/", "_"), func(t *testing.T) {
			s, err := p.known(t.Context(), ample, 3)
			if err != nil {
				t.Fatal(err)
			}
			defer s.close()
			for i := range 20_000 {
				if !s.take(keyOf(i % 3)) {
					t.Fatalf("take %d is denied", i)
				}
			}
			if p.blocks {
				return
			}
			d, err := p.known(t.Context(), spent, 3)
			if err != nil {
				t.Fatal(err)
			}
			defer d.close()
			for i := range 300 {
				if i >= 3 && d.take(keyOf(i%3)) {
					t.Fatalf("take %d is allowed", i)
				}
			}
		})
	}
}

func TestDraws(t *testing.T) {
	counts := make(map[string]int)
	even, again := draw(100), draw(100)
	for i := range even.mask + 1 {
		counts[even.at(i)]++
		if even.at(i) != again.at(i+again.mask+1) {
			t.Fatalf("draw %d is %q, and the next time %q", i, even.at(i), again.at(i))
		}
	}
	if len(counts) != 100 || counts["user:0"] > 2*counts["user:99"] {
		t.Errorf("100 keys evenly: %d different, the first %d times and the last %d",
			len(counts), counts["user:0"], counts["user:99"])
	}
}
