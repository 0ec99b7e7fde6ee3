package middleware_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
	"github.com/jatah-io/jatah/middleware"
)

// New gives no warning under a slow quota, so the soft limit must hold, whether the owner decides or posts the balance.
func TestAClusterSeesTheSoftLimitOfASlowQuota(t *testing.T) {
	scale.SkipIfQuick(t)
	limits := []jatah.Limit{
		{Name: "small", Rate: jatah.PerDay(100)},
		{Name: "hybrid", Rate: jatah.PerDay(100), Mode: jatah.Hybrid},
		{Name: "largest-at-owner", Rate: jatah.PerDay(500)},
		{Name: "posted", Rate: jatah.PerDay(600)},
		{Name: "window", Rate: jatah.PerDay(600), Algorithm: jatah.FixedWindow},
	}
	synctest.Test(t, func(t *testing.T) {
		nodes := testnode.StartFleet(t, scale.FirstSeed(), 0, 3, limits).Nodes()
		var wg sync.WaitGroup
		defer wg.Wait()
		for _, l := range limits {
			for _, fraction := range []float64{0.2, 0.8} {
				name := fmt.Sprint(fraction, " of ", l.Name)
				var sets []*middleware.RuleSet
				for _, node := range nodes {
					rule := ruleOf(by(node, l.Name, middleware.Constant(name), middleware.ByIP))
					rule.SoftLimit = fraction
					sets = append(sets, ruleSetOf(t, node, rule))
				}
				wg.Go(func() {
					burst, lastPlain := int(l.Rate.Count), 0
					for used := 1; used <= burst; used++ {
						if !decide(t, sets[used%len(sets)], request("GET", "/", someone)).Soft {
							lastPlain = used
						}
						time.Sleep(50 * time.Millisecond)
					}
					const lag = 14 // the requests of 0.7 s
					due := int(fraction * float64(burst))
					expect.InRange(t, "the last request below "+name, lastPlain, due-1, due+burst/100+lag)
				})
			}
		}
	})
}
