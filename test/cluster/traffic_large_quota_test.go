package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// This file has the slow quotas above 500, which nodes decide locally if they know the key's balance.

// The customer gets what the new quota has left, no more and no less, and is told so from the first call on.
func TestADowngradeIsExact(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	type downgrade struct {
		algorithm      jatah.Algorithm
		from, used, to int64
	}
	for _, c := range scale.Rows(1, []downgrade{
		{jatah.FixedWindow, 100_000, 990, 1000},
		{jatah.FixedWindow, 10_000, 900, 500},
		{jatah.FixedWindow, 10_000, 5000, 1000},
		{jatah.SlidingWindow, 100_000, 990, 1000},
		{jatah.TokenBucket, 10_000, 1500, 1000},
	}...) {
		limits := []jatah.Limit{{Name: "api", Rate: jatah.PerDay(2000), Algorithm: c.algorithm}}
		quotaFleet{limits: limits, instances: 3, startsAt: time.Hour}.run(t, func(t *testing.T, f quotaFleet) {
			api := f.replicas("api")
			api.serve(1500, 30, 0) // an owner with few customers would post each token
			api.withDaily(c.from).Take(0, "acme", c.used)
			api = api.withDaily(c.to)
			api.serveVisitors(3)
			left := max(0, c.to-c.used)
			calls := testnode.Send(int(left)+60, 0, func(call int) jatah.Decision { return api.Take(call+1, "acme", 1) })
			var told balances
			told.add(calls[0].Decision, max(0, left-1), c.to)
			expect.Equal(t, fmt.Sprint(c, ": wrong balances in the first call"), told.Guessed+told.Wrong, 0)
			expect.Equal(t, fmt.Sprint(c, ": calls that have passed"), calls.Allowed(), int(left))
		})
	}
}

func TestTheBalanceIsRightAfterATrial(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	const quota, used = 1000, 700
	limit := calendarDay("api", quota)
	limit.Plans = map[string]jatah.Quota{"pro": {Rate: jatah.PerDay(100 * quota)}}
	quotaFleet{limits: []jatah.Limit{limit}, instances: 2}.run(t, func(t *testing.T, f quotaFleet) {
		api := f.replicas("api")
		api.serve(1500, 20, 0)
		trial := jatah.Override{Key: "acme", Plan: "pro", Until: time.Now().Add(time.Second)}
		must(t, f.Node(1).SetOverride(t.Context(), "api", trial))
		time.Sleep(300 * time.Millisecond)
		api.Take(0, "acme", used)
		api.serveVisitors(3)
		var told balances
		told.add(api.Take(1, "acme", 1), quota-used-1, quota)
		expect.Equal(t, "wrong balances after the trial", told.Guessed+told.Wrong, 0)
		api.serveVisitors(1)
		expect.Equal(t, "the source a second later", api.Take(0, "acme", 1).Source, jatah.SourceLocal)
	})
}

// Servers of 8 MiB post about 6,500 customers, and an instance of that size copies about 13,000.
func TestMoreCustomersThanPosts(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	const quota, cost, customers, small = 1000, 20, 20_000, 8 << 20
	for name, f := range map[string]quotaFleet{"servers": {serverMemory: small}, "instances": {instanceMemory: small}} {
		f.limits, f.instances, f.startsAt = []jatah.Limit{calendarDay("api", quota)}, 2, 24*time.Hour-25*time.Second
		f.run(t, func(t *testing.T, f quotaFleet) {
			midnight := time.Now().Truncate(24 * time.Hour).Add(24 * time.Hour)
			api := f.replicas("api")
			api.serve(customers, cost, 0)
			api.serveVisitors(2)
			var today, tomorrow balances
			for i := customers - 300; i < customers; i++ {
				today.add(api.Take(i+1, customerKey(i), 1), quota-cost-1, quota)
			}
			expect.Equal(t, "small "+name+": wrong balances of the last customers", today.Guessed+today.Wrong, 0)

			time.Sleep(time.Until(midnight) - 2*time.Second)
			for i := range 2000 {
				api.Take(i, fmt.Sprint("night-owl-", i%200), cost)
				time.Sleep(2 * time.Millisecond)
			}
			time.Sleep(30 * time.Second)
			api.serveVisitors(1)
			for i := range 500 {
				tomorrow.add(api.Take(i, customerKey(i), 1), quota-1, quota)
				time.Sleep(5 * time.Millisecond)
			}
			expect.Equal(t, "small "+name+": wrong balances on the next day", tomorrow.Guessed+tomorrow.Wrong, 0)
			expect.InRange(t, "small "+name+": waits on the next day", tomorrow.Waited, 0, 10)
		})
	}
}

func TestALargeQuotaWithASmallBurstStaysLocal(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	limits := []jatah.Limit{
		{Rates: []jatah.Rate{jatah.PerMinute(300), jatah.PerHour(1000)}},
		{Rates: []jatah.Rate{jatah.PerHour(500), jatah.PerDay(10_000)}},
		{Rates: []jatah.Rate{jatah.Per(300, 15*time.Minute), jatah.PerMonth(500_000)}},
		{Rate: jatah.PerDay(10_000), Burst: 500},
		{Rate: jatah.PerHour(1000), Burst: 200},
		{Rate: jatah.PerDay(1000), Burst: 50},
	}
	for i := range limits {
		limits[i].Name = fmt.Sprint("limit-", i)
	}
	quotaFleet{limits: limits, instances: 2}.run(t, func(t *testing.T, f quotaFleet) {
		for _, limit := range limits {
			api := f.replicas(limit.Name)
			api.serveVisitors(1)
			var got balances
			for i := range 400 { // 100 customers call each replica twice
				got.add(api.Take(i/100, customerKey(i%100), 1), 0, 0)
				time.Sleep(5 * time.Millisecond)
			}
			expect.InRange(t, "waits under "+limit.Name, got.Waited, 0, 40)
		}
	})
}

// Only a customer's first request at a replica waits, for the owner to accept that quota.
func TestAQuotaForEachCustomerStaysLocal(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	const customers, cost = 300, 60
	quotaFleet{limits: []jatah.Limit{calendarDay("api", 1000)}, instances: 2}.run(t, func(t *testing.T, f quotaFleet) {
		api := f.replicas("api")
		var got balances
		for round := range 4 {
			for i := range customers {
				quota := int64(5000 + i)
				d := api.withDaily(quota).Take(round, customerKey(i), cost)
				if round >= f.instances {
					got.add(d, quota-int64(round+1)*cost, quota)
				}
				time.Sleep(5 * time.Millisecond)
			}
		}
		expect.Equal(t, "later requests", got, balances{})
	})
}

// Usage below 1% of a quota needs no post, so any number of such customers is local, whichever node is short of memory.
func TestManyLightUsersOfALargeQuotaStayLocal(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	const quota, used, customers = 1_000_000, 300, 20_000
	for _, serverMemory := range []int64{16 << 20, 0} {
		f := quotaFleet{instances: 2, serverMemory: serverMemory, instanceMemory: 8 << 20}
		f.limits = []jatah.Limit{calendarDay("api", quota)}
		f.run(t, func(t *testing.T, f quotaFleet) {
			api := f.replicas("api")
			api.serve(customers, used, 0)
			api.serveVisitors(2)
			var got balances
			for i := range 300 {
				got.add(api.Take(i+1, customerKey(i*customers/300), 1), quota-used-1, quota)
				got.add(api.Take(i, customerKey(customers+i), 1), quota-1, quota)
				time.Sleep(5 * time.Millisecond)
			}
			expect.InRange(t, fmt.Sprint("waits beside servers with max_memory ", serverMemory), got.Waited, 0, 30)
			expect.Equal(t, "wrong balances", got.Guessed+got.Wrong, 0)
		})
	}
}
