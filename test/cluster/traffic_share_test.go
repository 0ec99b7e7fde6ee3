package cluster_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/test/kit/limittest"
	"github.com/jatah-io/jatah/test/kit/scale"
	"github.com/jatah-io/jatah/test/kit/testnode"
)

// Each visitor makes one request, which refills in 0.6 s. There are ten times as many as the instance can store.
func TestAnInstanceWithoutServersKeepsAdmittingNewVisitors(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := testnode.NewCluster(t, scale.FirstSeed()).Start(2, testnode.Config{Servers: testnode.Addrs(1), MaxKeys: 100,
			Limits: []jatah.Limit{{Name: "api", Rate: jatah.PerMinute(100)}}})
		api := limittest.Resolve(n, "api")
		for i := range 1000 {
			if d := api.Take(t.Context(), strconv.Itoa(i), 1); !d.OK || d.Source != jatah.SourceFallback {
				t.Fatalf("visitor %d: got %v, want it allowed by the share", i, d)
			}
			time.Sleep(10 * time.Millisecond)
		}
	})
}
