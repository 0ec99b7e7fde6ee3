package clustertest

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/hybrid"
	"github.com/jatah-io/jatah/internal/node"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

var dailyBudget = jatah.Limit{Name: "api", Algorithm: jatah.FixedWindow, Rate: jatah.PerDay(1000), Calendar: "day"}

// A timeout handler cancels a reservation, and the work finishes anyway. Its real cost must count.
func TestACommitAfterACancelCharges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := testnode.Limit(t, testnode.Start(t, jatah.Config{}), dailyBudget)
		r, _ := api.Reserve(t.Context(), "k", 400, time.Minute)
		r.Cancel(t.Context())
		first, retry := r.Commit(t.Context(), 150), r.Commit(t.Context(), 150)
		expect.Has(t, "the commit", first, expect.Values{"Err": nil, "Duplicate": false})
		expect.Has(t, "its retry", retry, expect.Values{"Duplicate": true})
		wantLeft(t, api, "k", 850)
	})
}

func TestARetriedReserveNeverReportsAnEndedHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := lanCluster(t, 3, 0, dailyBudget)
		api, _ := c.Node(1).Lookup("api")
		reserve := func(at int) (node.Reservation, node.Result) {
			reqs := []node.Request{{Limiter: internal(limiterAt(c.Node(at), "api")), Key: "k", Cost: 400}}
			return internalNode(c.Node(at)).Idempotent("", "job-1").ReserveAll(t.Context(), 5*time.Second, reqs)
		}
		r, _ := reserve(1)
		r.Cancel(t.Context())
		reserve(2)
		wantLeft(t, api, "k", 600)
		time.Sleep(6 * time.Second)
		r, _ = reserve(3)
		wantLeft(t, api, "k", 600)
		r.Commit(t.Context(), 150)
		if _, result := reserve(1); !errors.Is(result.Err, hybrid.ErrKeyReused) {
			t.Errorf("retried after the commit: got %+v, want ErrKeyReused", result)
		}
		wantLeft(t, api, "k", 850)
	})
}

// A correction comes under the plan of its take. If it moved the key back to that plan, the key would refill at the
// old rate, and a customer within the new limit would be denied.
func TestALateCorrectionDoesNotUndoAnUpgrade(t *testing.T) {
	limit := jatah.Limit{Name: "api", Rate: jatah.PerMinute(100),
		Plans: map[string]jatah.Plan{"pro": {Rate: jatah.PerMinute(1000)}}}
	for _, actual := range []int64{5, 15} {
		synctest.Test(t, func(t *testing.T) {
			free := testnode.Limit(t, testnode.Start(t, jatah.Config{}), limit)
			pro, _ := free.Plan("pro")
			d := free.Take(t.Context(), "k", 10)
			time.Sleep(time.Second)
			pro.Take(t.Context(), "k", 900)
			internal(free).Settle(t.Context(), receiptOf("k", 10, d), actual, time.Second)
			time.Sleep(2 * time.Minute)
			if d := pro.Take(t.Context(), "k", 1000); !d.OK {
				t.Errorf("after a correction to %d and two idle minutes: got %v, want allowed", actual, d)
			}
		})
	}
}

// A caller that checks first and charges afterwards makes no take with a cost. So the check must set the plan.
func TestACheckSetsThePlanForTheCharges(t *testing.T) {
	limit := jatah.Limit{Name: "api", Rate: jatah.PerMinute(100),
		Plans: map[string]jatah.Plan{"pro": {Rate: jatah.PerMinute(1000)}}}
	synctest.Test(t, func(t *testing.T) {
		free := testnode.Limit(t, testnode.Start(t, jatah.Config{}), limit)
		pro, _ := free.Plan("pro")
		free.Take(t.Context(), "k", 50)
		pro.Take(t.Context(), "k", 0)
		pro.Charge(t.Context(), "k", 900)
		time.Sleep(time.Minute)
		wantOK(t, "after an idle minute", pro.Take(t.Context(), "k", 1000))
	})
}
