package clustertest

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/cluster/simnet"
)

// A large request is denied while other nodes hold escrow. Small requests still get all that is left of the window.
func TestADenialLeavesNoEscrowOfAWindowUnused(t *testing.T) {
	limit := jatah.Limit{Name: "api", Algorithm: jatah.FixedWindow, Rate: jatah.Per(100, 250*time.Millisecond)}
	inBubble(t, 1, limit, 0, func(b *bubble) {
		b.start(3)
		b.weather(simnet.Conditions{})
		owner, holder := b.hosts[0], b.hosts[1]
		key := b.keyOf(owner)
		take := func(h *host, cost int64) bool { return h.limiter().Take(b.t.Context(), key, cost).OK }
		time.Sleep(time.Second - b.now()%time.Second)
		take(owner, 60)
		for range 5 {
			take(holder, 1)
		}
		if st, _ := owner.limiter().Peek(b.t.Context(), key); st.Outstanding == 0 || take(owner, 50) {
			b.t.Fatalf("%+v: want escrow at another node, and no capacity for 50 tokens", st)
		}
		time.Sleep(40 * time.Millisecond)
		for range 10 {
			take(holder, 1)
		}
		if !take(owner, 25) {
			b.t.Error("the last 25 tokens of the window are denied")
		}
	})
}

// The owner denies a large request. Then a small one needs the escrow that another node holds.
func TestALargeDenialHoldsBackNoSmallRequest(t *testing.T) {
	limit := jatah.Limit{Name: "api", Rate: jatah.PerSecond(200), Burst: 10, Fallback: jatah.FallbackWait}
	inBubble(t, 1, limit, 0, func(b *bubble) {
		b.start(2)
		b.weather(simnet.Conditions{})
		time.Sleep(time.Second)
		owner, holder, key := b.hosts[0], b.hosts[1], b.keyOf(b.hosts[0])
		take := func(h *host, cost int64) bool { return h.limiter().Take(b.t.Context(), key, cost).OK }
		for range 6 {
			take(holder, 1)
		}
		for range 5 {
			take(holder, 7)
		}
		take(holder, 1)
		if !take(owner, 3) {
			b.t.Error("the last 3 tokens are denied")
		}
	})
}
