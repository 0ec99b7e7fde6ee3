package cluster_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// One of two peers restarts again and again while its network is down, and defines its limit only after each start.
func TestAPeerWithoutAClusterUsesAndSavesItsCounts(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	for _, algorithm := range []jatah.Algorithm{jatah.TokenBucket, jatah.FixedWindow, jatah.SlidingLog} {
		dirs := []string{t.TempDir(), t.TempDir()}
		synctest.Test(t, func(t *testing.T) {
			c := testnode.NewCluster(t, scale.FirstSeed())
			limit := jatah.Limit{Name: "day", Algorithm: algorithm, Rate: jatah.PerDay(100)}
			start := func(i int) *jatah.Limiter {
				cfg := testnode.Config{StateDir: dirs[i-1], Secret: limittest.Secret(1), Join: testnode.Addrs(i)}
				return c.Embed(i, cfg).MustDefine(limit)
			}
			each := func(f func(key string)) {
				for i := range 600 { // more than there are partitions
					f(fmt.Sprint("user", i))
				}
			}
			first, l := start(1), start(2)
			each(func(key string) { l.Take(t.Context(), key, 60) })
			time.Sleep(2 * time.Second)
			c.Isolate(2)
			c.Kill(2)

			for _, left := range []int64{30, 20} {
				l = start(2)
				each(func(key string) {
					limittest.WantAllowed(t, string(algorithm), l.Take(t.Context(), key, 10), left)
					expect.Equal(t, "a take beyond the rest passes", l.Take(t.Context(), key, left+1).OK, false)
				})
				limittest.WantOK(t, "a new key", l.Take(t.Context(), "new", 7))
				c.Stop(2)
			}

			c.Net.Heal()
			for range 2 { // the second start must not add the usage again
				start(2)
				time.Sleep(30 * time.Second)
				each(func(key string) { expect.Equal(t, "remaining", limittest.Peek(t, first, key).Remaining, 20) })
				expect.Equal(t, "remaining of the new key", limittest.Peek(t, first, "new").Remaining, 86)
				c.Stop(2)
			}
		})
	}
}
