package cluster_test

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// Under the fallback local, an isolated instance gives a key the whole limit, but starts from the key's last known
// balance. The key has 20 of its 100 tokens left when the servers crash, and one more refills every 6 s. A full bucket
// would admit 100 requests, and the share of one of six nodes about 3.
func TestTheWholeLimitBeginsWithTheKnownBalance(t *testing.T) {
	scale.SkipIfSmall(t)
	simulate(t, func(t *testing.T) {
		const servers, instances = 3, 3
		limit := jatah.Limit{Name: "api", Rate: jatah.Per(100, 10*time.Minute)}
		c := testnode.StartFleet(t, scale.FirstSeed(), servers, instances, []jatah.Limit{limit})
		sendInOneSecond := func(requests int) int {
			return c.Route("api", servers+1).Send("ada", requests, time.Second/time.Duration(requests)).Allowed()
		}
		expect.Equal(t, "requests before the outage", sendInOneSecond(80), 80)
		c.Kill(testnode.Hosts(1, servers)...)
		time.Sleep(5 * time.Second)
		expect.InRange(t, "requests in the outage", sendInOneSecond(100), 19, 23)
	})
}
