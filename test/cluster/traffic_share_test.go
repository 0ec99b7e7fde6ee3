package cluster_test

import (
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// Each visitor makes one request, which refills in 0.6 s. There are ten times as many as the instance can store.
func TestAnInstanceWithoutServersKeepsAdmittingNewVisitors(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := testnode.NewCluster(t, scale.FirstSeed()).Start(2, testnode.Config{Servers: testnode.Addrs(1), MaxKeys: 100,
			Limits: []jatah.Limit{{Name: "api", Rate: jatah.PerMinute(100)}}})
		api := limittest.Resolve(n, "api")
		calls := testnode.RouteTo(t, api).Send("%d", 1000, 10*time.Millisecond)
		expect.Equal(t, "allowed, and decided by the share", []int{calls.Allowed(), calls.From(jatah.SourceFallback)},
			[]int{1000, 1000})
	})
}
