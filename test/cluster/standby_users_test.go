package cluster_test

import (
	"fmt"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// visits is what the visitors of a website have met.
type visits struct {
	packets   float64 // for each request
	waited    float64 // percent
	irregular int     // requests that were denied, or decided by the fallback
}

// browse sends so many requests a second while during runs. A visitor loads a page of 1 to 10 requests within 0.3 s
// about every 15 s, and stays far below the limit.
func (s *podService) browse(limit string, perSecond float64, during func()) (v visits) {
	var load testnode.Load
	request := func(visitor int) { load.Do(func() jatah.Decision { return s.take(limit, visitor, 1) }) }
	pagesPerSecond := perSecond / 5.5
	page := func() {
		visitor := s.Random.IntN(int(15 * pagesPerSecond))
		testnode.Concurrently(1+s.Random.IntN(10), func(i int) {
			if isAsset := i > 0; isAsset {
				time.Sleep(time.Duration(s.Random.IntN(int(300 * ms))))
			}
			request(visitor)
		})
	}
	packets := s.Net.Stats().Packets
	stop := s.Arrive(func() (func(), time.Duration) { return page, testnode.Poisson(s.Random, pagesPerSecond) })
	during()
	packets = s.Net.Stats().Packets - packets
	stop()
	calls := load.Flush()
	return visits{packets: float64(packets) / float64(len(calls)), waited: calls.Percent(calls.Waited()),
		irregular: calls.Count(func(c testnode.Call) bool { return !c.OK || limittest.IsFallback(c.Source) })}
}

// bookedCustomers is the number of keys whose daily quotas a service keeps books of, unless a test wants more.
const bookedCustomers = 150

// charge takes from a daily quota. It returns false after a denial, or when the customer has had far too much.
func (s *podService) charge(customer int, cost int64) bool {
	return s.take("daily", customer, cost).OK && s.admitted[customer].Add(cost) < 3*podQuota
}

// spendHalf uses half of each daily quota, and gives the backups time to learn of it.
func (s *podService) spendHalf() {
	testnode.Concurrently(len(s.admitted), func(c int) { s.charge(c, podQuota/2) })
	time.Sleep(sec)
}

// keepSpending takes 100 tokens a second from the daily quotas while during runs.
func (s *podService) keepSpending(during func()) {
	charge := func() { s.charge(s.Random.IntN(len(s.admitted)), 1) }
	defer s.Arrive(func() (func(), time.Duration) { return charge, 10 * ms })()
	during()
}

// expectExactQuotas uses up all daily quotas.
func (s *podService) expectExactQuotas() {
	s.T.Helper()
	time.Sleep(sec)
	testnode.Concurrently(len(s.admitted), func(c int) {
		for _, cost := range []int64{64, 16, 4, 1} {
			for more := true; more; {
				more = s.charge(c, cost)
			}
		}
	})
	for c := range s.admitted {
		expect.Equal(s.T, fmt.Sprint("tokens of customer ", c), s.admitted[c].Load(), podQuota)
	}
}

// lostQuotas returns how many customers have lost usage.
func (s *podService) lostQuotas() (lost int) {
	s.T.Helper()
	daily, _ := s.pods()[0].Lookup("daily")
	for c := range s.admitted {
		if limittest.Peek(s.T, daily, fmt.Sprint(c)).Spent < s.admitted[c].Load()-10 {
			lost++
		}
	}
	return lost
}

// expectMostUsageKept allows for what a cluster of equal owners loses when several of them die together.
func (s *podService) expectMostUsageKept() {
	s.T.Helper()
	if lost := s.lostQuotas(); lost > len(s.admitted)/8 {
		s.T.Errorf("%d of %d customers have lost usage, want at most an eighth", lost, len(s.admitted))
	}
}

// A flood takes once from the daily quota of many new keys.
type flood struct{ keys, keyLength, perMillisecond int }

// expectAdmitted sends a flood, which must fit into the cluster.
func (s *podService) expectAdmitted(f flood, cost int64) {
	s.T.Helper()
	var load testnode.Load
	for i := range f.keys {
		if i%f.perMillisecond == 0 {
			time.Sleep(ms)
		}
		load.Go(func() jatah.Decision { return s.take("daily", fmt.Sprintf("%0*d", f.keyLength, i), cost) })
	}
	denied := load.Wait().Denied()
	time.Sleep(sec)
	var stored, overflows int
	for _, p := range s.pods() {
		stats := p.Inspect().Stats()
		stored, overflows = stored+int(stats.Memory.Keys), overflows+int(stats.Overflows)
	}
	if denied > 0 || stored != f.keys || overflows > 0 {
		s.T.Errorf("%d owners have %d of %d keys, after %d denials and %d overflows", len(s.owners()), stored, f.keys,
			denied, overflows)
	}
}
