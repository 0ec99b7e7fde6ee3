package standby

import (
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah"
)

// repeat calls f on a new goroutine after each pause, for as long as during runs. It then waits for those calls.
func repeat(pause func() time.Duration, f, during func()) {
	var calls sync.WaitGroup
	done := make(chan struct{})
	calls.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(pause()):
				calls.Go(f)
			}
		}
	})
	during()
	close(done)
	calls.Wait()
}

// visits is what the visitors of a website have met.
type visits struct {
	packets   float64 // for each request
	waited    float64 // percent
	irregular int64   // requests that were denied, or decided by the fallback
}

// browse sends so many requests a second while during runs. A visitor loads a page of 1 to 10 requests within 0.3 s
// about every 15 s, and stays far below the limit.
func (s *service) browse(limit string, perSecond float64, during func()) (v visits) {
	var requests, waited, irregular atomic.Int64
	request := func(visitor int) {
		sent := time.Now()
		d := s.take(limit, visitor, 1)
		requests.Add(1)
		if time.Since(sent) > 0 {
			waited.Add(1)
		}
		if !d.OK || d.Source != jatah.SourceLocal && d.Source != jatah.SourceOwner {
			irregular.Add(1)
		}
	}
	pagesPerSecond := perSecond / 5.5
	pause := func() time.Duration { // of a Poisson process
		return time.Duration(-math.Log(float64(1+s.intN(1e6))/1e6) / pagesPerSecond * float64(sec))
	}
	page := func() {
		visitor := s.intN(int(15 * pagesPerSecond))
		var assets sync.WaitGroup
		for range s.intN(10) {
			assets.Go(func() {
				time.Sleep(time.Duration(s.intN(int(300 * ms))))
				request(visitor)
			})
		}
		request(visitor)
		assets.Wait()
	}
	packets := s.cluster.Net.Stats().Packets
	repeat(pause, page, func() {
		during()
		packets = s.cluster.Net.Stats().Packets - packets
	})
	n := float64(requests.Load())
	return visits{packets: float64(packets) / n, waited: 100 * float64(waited.Load()) / n, irregular: irregular.Load()}
}

// customers is the number of keys whose daily quotas a service keeps books of.
const customers = 150

func eachCustomer(f func(customer int)) {
	var calls sync.WaitGroup
	for c := range customers {
		calls.Go(func() { f(c) })
	}
	calls.Wait()
}

// charge takes from a daily quota. It returns false after a denial, or when the customer has had far too much.
func (s *service) charge(customer int, cost int64) bool {
	if !s.take("daily", customer, cost).OK {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.admitted[customer] += cost
	return s.admitted[customer] < 3*quota
}

// spendHalf uses half of each daily quota, and gives the backups time to learn of it.
func (s *service) spendHalf() {
	eachCustomer(func(c int) { s.charge(c, quota/2) })
	time.Sleep(sec)
}

// keepSpending takes 100 tokens a second from the daily quotas while during runs.
func (s *service) keepSpending(during func()) {
	repeat(func() time.Duration { return 10 * ms }, func() { s.charge(s.intN(customers), 1) }, during)
}

// expectExactQuotas uses up all daily quotas.
func (s *service) expectExactQuotas() {
	s.t.Helper()
	time.Sleep(sec)
	eachCustomer(func(c int) {
		for _, cost := range []int64{64, 16, 4, 1} {
			for more := true; more; {
				more = s.charge(c, cost)
			}
		}
	})
	for c, got := range s.admitted {
		if got != quota {
			s.t.Errorf("customer %d got %d tokens, want %d", c, got, quota)
		}
	}
}

// lostQuotas returns how many customers have lost usage.
func (s *service) lostQuotas() (lost int) {
	s.t.Helper()
	daily, _ := s.pods()[0].Lookup("daily")
	for c, admitted := range s.admitted {
		state, err := daily.Peek(s.t.Context(), fmt.Sprint(c))
		if err != nil {
			s.t.Fatal(err)
		}
		if state.Spent < admitted-10 {
			lost++
		}
	}
	return lost
}

// expectMostUsageKept allows for what a cluster of equal owners loses when several of them die together.
func (s *service) expectMostUsageKept() {
	s.t.Helper()
	if lost := s.lostQuotas(); lost > customers/8 {
		s.t.Errorf("%d of %d customers have lost usage, want at most an eighth", lost, customers)
	}
}

// A flood takes once from the daily quota of many new keys.
type flood struct{ keys, keyLength, perMillisecond int }

// expectAdmitted sends a flood, which must fit into the cluster.
func (s *service) expectAdmitted(f flood, cost int64) {
	s.t.Helper()
	var calls sync.WaitGroup
	var denied atomic.Int64
	for i := range f.keys {
		if i%f.perMillisecond == 0 {
			time.Sleep(ms)
		}
		calls.Go(func() {
			if !s.take("daily", fmt.Sprintf("%0*d", f.keyLength, i), cost).OK {
				denied.Add(1)
			}
		})
	}
	calls.Wait()
	time.Sleep(sec)
	var stored, overflows int
	for _, p := range s.pods() {
		stats := p.Inspect().Stats()
		stored, overflows = stored+int(stats.Memory.Keys), overflows+int(stats.Overflows)
	}
	if denied.Load() > 0 || stored != f.keys || overflows > 0 {
		s.t.Errorf("%d owners have %d of %d keys, after %d denials and %d overflows", len(s.owners()), stored, f.keys,
			denied.Load(), overflows)
	}
}
