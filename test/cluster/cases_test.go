package clustertest

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/substr"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// Tests that use up tokens have so slow a rate that less than one token refills.

// slow is a limit of n tokens of which none comes back during a test.
func slow(n int64, mode jatah.Mode, fb jatah.Fallback) jatah.Limit {
	return jatah.Limit{Name: "api", Rate: jatah.PerDay(1), Burst: n, Mode: mode, Fallback: fb}
}

// takes sends n takes, and counts what was admitted.
func (h *host) takes(key string, n int) (ok int64) {
	for range n {
		if h.take(key, 1).OK {
			ok++
		}
	}
	return ok
}

// fallbacks are the two fallbacks with a bounded over-admission.
var fallbacks = []jatah.Fallback{jatah.FallbackShare, jatah.FallbackWait}

// modes runs a test in auto mode, and at a larger scale also in strict mode.
func modes(t *testing.T, f func(t *testing.T, mode jatah.Mode)) {
	for _, mode := range scale.Rows(1, jatah.Auto, jatah.Strict) {
		t.Run(mode.String(), func(t *testing.T) { f(t, mode) })
	}
}

func TestSecondProcessOfANameIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testnode.StartCluster(t, 2, jatah.Config{})
		_, err := c.TryOpen(3, jatah.Config{Node: "n2", Join: []string{testnode.Addr(1)}})
		if !substr.InOrder(fmt.Sprint(err), "n2 ... "+testnode.Addr(2)) {
			t.Errorf("got %v, want an error with the name and the address that holds it", err)
		}
	})
}

// An owner hangs for less than its lease, while the other two nodes get 200 requests each. Their pooled shares are
// the 98 tokens that the key has left, and they report that source. The owner charges these tokens when it is back.
func TestSilentOwnerIsReplacedByShares(t *testing.T) {
	for fb, want := range map[jatah.Fallback][2]int64{jatah.FallbackShare: {98, 0}, jatah.FallbackWait: {},
		jatah.FallbackDeny: {}, jatah.FallbackAllow: {200, 200}} {
		modes(t, func(t *testing.T, mode jatah.Mode) {
			t.Run(fb.String(), func(t *testing.T) {
				inCluster(t, 1, slow(100, mode, fb), 1, func(cc *checkedCluster) {
					cc.start(3)
					key := cc.keys[0]
					o := cc.owner(key)
					others := cc.others(o)
					for _, h := range others { // the nodes know the key, and hold escrow in mode auto
						h.take(key, 1)
					}
					time.Sleep(4 * time.Second)
					cc.net.Pause(o.addr)
					time.Sleep(320 * time.Millisecond)
					var sources []jatah.Source
					cc.notable = func(_ *host, _ string, d jatah.Decision) { sources = append(sources, d.Source) }
					for i, h := range others {
						if got := h.takes(key, 200); got != want[i] {
							t.Errorf("%s admits %d, want %d", h.name, got, want[i])
						}
						counted := h.node().Inspect().Stats().Unavailable
						l := h.node().Inspect().Stats().Limits[0]
						for _, source := range []jatah.Source{jatah.SourceShare, jatah.SourceDeny, jatah.SourceAllow} {
							counted += l.Allowed[source] + l.Denied[source]
						}
						if counted < 200 {
							t.Errorf("%s counts %d decisions by fallback, want 200", h.name, counted)
						}
					}
					expect.Equal(t, "sources besides the fallback", slices.DeleteFunc(sources, isFallback), nil)
					expect.InRange(t, "the slowest decision", cc.slowest, 0, 60*time.Millisecond)
					cc.net.Resume(o.addr)
					cc.together(30*time.Second, 3)
					time.Sleep(2 * time.Second)
					st, most := peek(cc.t, others[0].limiter(), key), float64(100-cc.admitted(key))
					if got := st.Balance + float64(st.Outstanding); fb != jatah.FallbackAllow && got > most+0.01 {
						t.Errorf("the owner has %.2f tokens, want at most %.0f", got, most)
					}
				})
			})
		})
	}
}
