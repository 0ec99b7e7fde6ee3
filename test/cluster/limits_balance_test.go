package cluster_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/test/kit/expect"
	"github.com/jatah-io/jatah/test/kit/limittest"
	"github.com/jatah-io/jatah/test/kit/scale"
	"github.com/jatah-io/jatah/test/kit/testnode"
)

// Under the fallback local, an isolated instance gives a key the whole limit, but starts from the key's last known
// balance. The key has 20 of its 100 tokens left when the servers crash, and one more refills every 6 s. A full bucket
// would admit 100 requests, and the share of one of six nodes about 3.
func TestTheWholeLimitBeginsWithTheKnownBalance(t *testing.T) {
	scale.SkipIfShort(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const servers, instances = 3, 3
		limit := jatah.Limit{Name: "api", Rate: jatah.Per(100, 10*time.Minute)}
		c := testnode.StartFleet(t, scale.FirstSeed(), servers, instances, []jatah.Limit{limit})
		api := limittest.Resolve(c.Node(servers+1), "api")
		sendInOneSecond := func(requests int) (passed int64) {
			for range requests {
				if api.Take(t.Context(), "ada", 1).OK {
					passed++
				}
				time.Sleep(time.Second / time.Duration(requests))
			}
			return passed
		}
		expect.Equal(t, "requests before the outage", sendInOneSecond(80), 80)
		for i := 1; i <= servers; i++ {
			c.Crash(i)
		}
		time.Sleep(5 * time.Second)
		expect.InRange(t, "requests in the outage", sendInOneSecond(100), 19, 23)
	})
}
