package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// The owners keep names for the next pages of a listing. Another listing must not get them, because they lack new keys.
func TestAListingHasTheKeysThatAreNewSinceAnUnfinishedOne(t *testing.T) {
	withCluster(t, 3, withLimits(slowLimit), func(t *testing.T, c *testnode.Cluster) {
		for i := range 40 {
			spend(t, c.Node(1), fmt.Sprint("old", i), 1)
		}
		time.Sleep(time.Second)
		q := inspect.KeysQuery{Limit: "api", Count: 5}
		for range 2 {
			page, err := c.Node(1).Inspect().Keys(t.Context(), q)
			expect.Is(t, "Keys", err, nil)
			q.Cursor = page.Next
		}
		spend(t, c.Node(1), "young", 1)
		time.Sleep(time.Second)
		expect.Equal(t, "keys", len(listKeys(t, c.Node(2), inspect.KeysQuery{Limit: "api", Count: 5})), 41)
	})
}
