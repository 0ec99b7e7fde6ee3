package clustertest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// The longest names and keys fit into messages. They are decided, reported, backed up and handed over like all others.
func TestLongestNamesAndKeys(t *testing.T) {
	for _, mode := range scale.Rows(1, jatah.Auto, jatah.Strict) {
		t.Run(mode.String(), func(t *testing.T) {
			limit := jatah.Limit{Name: strings.Repeat("n", 64), Rate: jatah.PerHour(1), Burst: 100, Mode: mode}
			inCluster(t, 1, limit, 0, func(cc *checkedCluster) {
				for _, c := range "abcdefghijkl" {
					cc.keys = append(cc.keys, strings.Repeat(string(c), jatah.MaxKey))
				}
				loneSeed(cc)
				cc.start(3)
				for range 10 {
					for _, h := range cc.hosts {
						for _, key := range cc.keys {
							if d := h.take(key, 1); !d.OK || isFallback(d.Source) {
								t.Errorf("%s, %.3s: got %v by %v, want allowed without the fallback", h.name, key, d, d.Source)
							}
						}
					}
					time.Sleep(150 * time.Millisecond)
				}
				time.Sleep(10 * time.Second) // unused escrow goes back
				wantUsageKept := func() {
					t.Helper()
					for _, h := range cc.up() {
						for _, key := range cc.keys {
							expect.Equal(t, fmt.Sprintf("tokens of %.3s at %s", key, h.name), peek(cc.t, h.limiter(), key).Remaining, 70)
						}
					}
				}
				wantUsageKept()
				for _, h := range cc.up() {
					s := testnode.Internal(h.node()).Inspect().FullStats()
					if s.Dropped["unsent"]+s.Dropped["malformed"]+s.Overflows > 0 {
						t.Errorf("%s: %v, %d overflows", h.name, s.Dropped, s.Overflows)
					}
				}
				cc.hosts[2].leave()
				cc.together(20*time.Second, 2)
				time.Sleep(time.Second)
				wantUsageKept()
				cc.hosts[1].crash()
				cc.together(time.Second, 1)
				wantUsageKept()
			})
		})
	}
}
