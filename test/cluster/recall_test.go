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
	inCluster(t, 1, limit, 0, func(cc *checkedCluster) {
		cc.start(3)
		cc.nodes.SetConditions(simnet.Conditions{})
		owner, holder := cc.hosts[0], cc.hosts[1]
		key := cc.keyOf(owner)
		take := func(h *host, cost int64) bool { return h.limiter().Take(cc.t.Context(), key, cost).OK }
		time.Sleep(time.Second - cc.now()%time.Second)
		take(owner, 60)
		for range 5 {
			take(holder, 1)
		}
		if st, _ := owner.limiter().Peek(cc.t.Context(), key); st.Outstanding == 0 || take(owner, 50) {
			cc.t.Fatalf("%+v: want escrow at another node, and no capacity for 50 tokens", st)
		}
		time.Sleep(40 * time.Millisecond)
		for range 10 {
			take(holder, 1)
		}
		if !take(owner, 25) {
			cc.t.Error("the last 25 tokens of the window are denied")
		}
	})
}

// The owner denies a large request. Then a small one needs the escrow that another node holds.
func TestALargeDenialHoldsBackNoSmallRequest(t *testing.T) {
	limit := jatah.Limit{Name: "api", Rate: jatah.PerSecond(200), Burst: 10, Fallback: jatah.FallbackWait}
	inCluster(t, 1, limit, 0, func(cc *checkedCluster) {
		cc.start(2)
		cc.nodes.SetConditions(simnet.Conditions{})
		time.Sleep(time.Second)
		owner, holder, key := cc.hosts[0], cc.hosts[1], cc.keyOf(cc.hosts[0])
		take := func(h *host, cost int64) bool { return h.limiter().Take(cc.t.Context(), key, cost).OK }
		for range 6 {
			take(holder, 1)
		}
		for range 5 {
			take(holder, 7)
		}
		take(holder, 1)
		if !take(owner, 3) {
			cc.t.Error("the last 3 tokens are denied")
		}
	})
}
