package clustertest

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// An owner's low-balance set holds 7,000 keys. A quota that fills it is forwarded, and other limits stay local.
func TestExhaustedQuotasFallBackToForwarding(t *testing.T) {
	t.Parallel()
	nodes, keys := scale.Pick(2, 3), scale.Pick(20_000, 100_000)
	inBubble(t, 1, jatah.Limit{Name: "quota", Rate: jatah.PerDay(20), Mode: jatah.Hybrid}, keys, func(b *bubble) {
		b.tune = func(c *jatah.Config) { c.Limits = []jatah.Limit{{Name: "api", Rate: jatah.PerMinute(100)}} }
		b.start(nodes)
		takeEach := func(shift int, cost int64, want bool) {
			var calls sync.WaitGroup
			for first := range 100 {
				calls.Go(func() {
					for i := first; i < keys; i += 100 {
						if d := b.hosts[(i+shift)%nodes].life.Load().lim.Take(b.t.Context(), b.keys[i], cost); d.OK != want {
							b.problem("%s, cost %d: %v", b.keys[i], cost, d)
						}
					}
				})
			}
			calls.Wait()
		}
		expectWaits := func(limit string, takes int, least, most float64) { // in percent
			var waited float64
			for i := range takes {
				l, _ := b.hosts[i%nodes].node().Lookup(limit)
				before := b.now()
				if d := l.Take(b.t.Context(), fmt.Sprint("fresh-", i), 1); !d.OK {
					b.problem("%s: a fresh key: %v", limit, d)
				}
				if b.now() > before {
					waited += 100 / float64(takes)
				}
				time.Sleep(10 * time.Millisecond)
			}
			b.t.Logf("%s: %.2f %% waited", limit, waited)
			if waited < least || waited > most {
				b.problem("%s: %.2f %% waited, want %v to %v", limit, waited, least, most)
			}
		}
		expectWaits("quota", 300, 0, 5)
		var other sync.WaitGroup
		other.Go(func() { expectWaits("api", 7000, 0, 1) }) // until the suspension has ended, and begun again
		takeEach(0, 20, true)
		takeEach(1, 1, false)
		other.Wait()
		expectWaits("quota", 300, 40, 100)
		takeEach(1, 1, false)
	})
}

func TestAFullStopKeepsUnreportedUsage(t *testing.T) {
	t.Parallel()
	stateful(t, jatah.Limit{Name: "quota", Rate: jatah.PerDay(100), Mode: jatah.Hybrid}, 20, func(b *bubble, _ string) {
		b.start(3)
		b.use(10)
		time.Sleep(time.Second)
		before := b.now()
		if b.use(20); b.now() > before {
			b.t.Error("some takes were forwarded")
		}
		b.stopAll(true)
		b.startAll(0)
		time.Sleep(time.Second)
		for _, key := range b.keys {
			if st, err := b.hosts[0].life.Load().lim.Peek(b.t.Context(), key); err != nil || st.Remaining != 70 {
				b.problem("%s has %d tokens, want 70: %v", key, st.Remaining, err)
			}
		}
	})
}
