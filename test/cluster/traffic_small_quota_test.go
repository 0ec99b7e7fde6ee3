package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// This file shows what slow quotas of up to 500 gain by staying with their owners.

var freeTier = []jatah.Limit{calendarDay("free", 100)}

// A caller with one request in flight is told each number once, and gets exactly its quota.
func TestASmallQuotaCountsDown(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	quarterHour := jatah.Limit{Name: "free", Rate: jatah.Per(100, 15*time.Minute)}
	for _, limit := range scale.Rows(1, calendarDay("free", 500), quarterHour, calendarDay("free", 50)) {
		quotaFleet{limits: []jatah.Limit{limit}, instances: scale.Pick(2, 12)}.run(t, func(t *testing.T, f quotaFleet) {
			free := f.replicas("free")
			free.serveVisitors(1)
			for call := range int(limit.Rate.Count) + 5 {
				left := limit.Rate.Count - 1 - int64(call)
				if d := free.Take(call, "acme", 1); d.OK != (left >= 0) || d.Remaining != max(0, left) {
					t.Fatalf("%v, call %d: got %v, want %d remaining", limit.Rate, call+1, d, max(0, left))
				}
				time.Sleep(time.Millisecond)
			}
		})
	}
}

func TestAJobThatExitsKeepsTheUsageOfASmallQuota(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	quotaFleet{limits: freeTier, instances: 2}.run(t, func(t *testing.T, f quotaFleet) {
		const calls, job, other = 20, 0, 1
		free := f.replicas("free")
		for i := range calls {
			free.Take(job, customerKey(i), 1)
			time.Sleep(2 * time.Millisecond)
		}
		f.Crash(quotaServers + 1 + job)
		time.Sleep(10 * time.Second)
		var counted int64
		for i := range calls {
			counted += limittest.Peek(t, free.Limiters[other], customerKey(i)).Spent
		}
		expect.Equal(t, "calls that have counted", counted, calls)
	})
}

func TestTheMemoryOfASmallQuotaDoesNotGrowWithTheFleet(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	quotaFleet{limits: freeTier, instances: 12}.run(t, func(t *testing.T, f quotaFleet) {
		const customers = 1500
		for shift := range f.instances { // each customer reaches each instance
			f.replicas("free").serve(customers, 1, shift)
		}
		time.Sleep(time.Minute)
		var used int64
		for _, server := range f.Nodes()[:quotaServers] {
			used += server.Inspect().Stats().Memory.Used
		}
		expect.InRange(t, "bytes of a customer at all servers", used/customers, 1, 550)
	})
}

func TestTheTrafficOfASmallQuotaDoesNotGrowWithTheFleet(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	quotaFleet{limits: freeTier, instances: 60}.run(t, func(t *testing.T, f quotaFleet) {
		const requests = 15_000
		free := f.replicas("free")
		free.serve(5000, 1, 0)
		before := f.Net.Stats().Bytes
		free.serve(requests, 1, 1)
		expect.InRange(t, "bytes of a request", (f.Net.Stats().Bytes-before)/requests, 1, 550)
	})
}

// Many customers of the free tier have used over half of their quota.
func TestAFreeTierLeavesALargeQuotaLocal(t *testing.T) {
	scale.SkipIfSmall(t)
	t.Parallel()
	const quota, cost, customers = 1000, 20, 3000
	for _, free := range []int64{100, 500} {
		limits := []jatah.Limit{calendarDay("free", free), calendarDay("paid", quota)}
		quotaFleet{limits: limits, instances: 2, serverMemory: 16 << 20}.run(t, func(t *testing.T, f quotaFleet) {
			f.replicas("free").serve(40_000, free/2+1, 0)
			paid := f.replicas("paid")
			paid.serve(customers, cost, 0)
			paid.serveVisitors(1)
			var got balances
			for i := range customers {
				got.add(paid.Take(i+1, customerKey(i), 1), quota-cost-1, quota)
				time.Sleep(25 * time.Millisecond)
			}
			expect.Equal(t, fmt.Sprint("paying customers beside ", free, "/day"), got, balances{})
		})
	}
}

// The customer has fewer tokens left under the new quota than the allowances of that quota add up to.
func TestASmallRaiseOfASpentQuotaIsExact(t *testing.T) {
	scale.SkipIfQuick(t)
	t.Parallel()
	for _, algorithm := range scale.Rows(1, jatah.FixedWindow, jatah.TokenBucket, jatah.SlidingWindow) {
		limits := []jatah.Limit{{Name: "api", Rate: jatah.PerDay(500), Algorithm: algorithm}}
		quotaFleet{limits: limits, instances: 3, startsAt: time.Hour}.run(t, func(t *testing.T, f quotaFleet) {
			api := f.replicas("api")
			api.Send("acme", 500, 0)
			api = api.withDaily(600)
			api.serveVisitors(3)
			expect.Equal(t, fmt.Sprint(algorithm, ": calls that have passed"), api.Send("acme", 300, 0).Allowed(), 100)
		})
	}
}
