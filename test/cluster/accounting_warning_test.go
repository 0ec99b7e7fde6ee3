package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// warnCustomers calls warnOnce for each customer who has used at least 80% of the quota.
func warnCustomers(ctx context.Context, node *jatah.Node, warnOnce func(id string, resetAt time.Time)) error {
	page, err := node.Inspect().Keys(ctx, inspect.KeysQuery{Limit: "daily", Above: 80, Count: inspect.MaxKeys})
	for _, k := range page.Keys {
		warnOnce(k.Key, k.ResetAt)
	}
	if page.Truncated {
		return errors.New("more than 10,000 customers are above 80%")
	}
	return err
}

// Each customer has an own quota in the default mode, and calls all replicas, which take turns at the poll. The even
// customers stop exactly at 80%, and the odd ones a token below.
func TestEachCustomerAbove80PercentIsWarnedOnceADay(t *testing.T) {
	scale.SkipIfQuick(t)
	simulate(t, func(t *testing.T) {
		c := threeNodes(t, jatah.Limit{Name: "daily", Rate: jatah.PerDay(1000), Algorithm: jatah.FixedWindow,
			Calendar: jatah.CalendarDay})
		const customers = 40
		rows, want := map[string]bool{}, map[string]bool{}
		poll := func(host int) {
			err := warnCustomers(t.Context(), c.Node(host), func(id string, resetAt time.Time) {
				rows[fmt.Sprint(id, " ", resetAt)] = true
			})
			expect.Is(t, "warnCustomers", err, nil)
		}
		midnight := time.Now().UTC().Truncate(24 * time.Hour).Add(24 * time.Hour)
		for call := range 80 {
			for i := range customers {
				id, cost := fmt.Sprint("customer-", i), int64(50+i)
				daily := c.Limiter(1+(call+i)%3, "daily")
				quota := limittest.With(t, daily, jatah.Quota{Rate: jatah.PerDay(100 * cost)})
				if call == 0 {
					cost -= int64(i % 2)
				}
				limittest.WantOK(t, id, quota.Take(t.Context(), id, cost))
				if i%2 == 0 {
					want[fmt.Sprint(id, " ", midnight)] = true
				}
			}
			time.Sleep(50 * time.Millisecond)
			if call%20 == 10 {
				poll(1 + call%3)
				expect.Equal(t, "early warnings", len(rows), 0)
			}
		}
		for host := 1; host <= 3; host++ {
			time.Sleep(2 * time.Second)
			poll(host)
			expect.Equal(t, "warnings", rows, want)
		}
	})
}
