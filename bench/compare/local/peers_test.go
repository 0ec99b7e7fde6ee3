package local

import (
	"testing"
	"time"
)

// Each peer is set up correctly: a burst of 100 lets exactly 100 requests pass for each key.
func TestEachPeerAdmitsItsLimit(t *testing.T) {
	const tokens = 100
	for _, p := range Peers() {
		take, stop := p.Open(t, Quota{tokens, 1000 * time.Hour}, 2)
		for _, key := range []string{"a", "b"} {
			for i := range 3 * tokens {
				if got, want := take(key), i < tokens; got != want {
					t.Fatalf("%s: take %d of key %s: allowed = %t, want %t", p.Name, i, key, got, want)
				}
				if p.blocks {
					break // the next take would wait for hours
				}
			}
		}
		stop()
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
