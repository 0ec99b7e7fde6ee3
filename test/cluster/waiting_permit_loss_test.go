package cluster_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/scale"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

const oneJobTTL = 15 * time.Second

func oneJob(fallback jatah.Fallback) jatah.Limit {
	l := limittest.Permits(1, oneJobTTL)
	l.Fallback = fallback
	return l
}

// startJobServers returns three servers, and the instances 4 and 5.
func startJobServers(t *testing.T, limit jatah.Limit) jobFleet {
	return jobFleet{testnode.StartFleet(t, scale.FirstSeed(), 3, 2, []jatah.Limit{limit})}
}

func isTold(p *jatah.Permit) bool {
	select {
	case <-p.Done():
		return true
	default:
		return false
	}
}

// contend polls for the slot of a permit. It returns when the holder was told, and when an owner issued the slot again.
// 0 means never.
func contend(l *jatah.Limiter, key string, p *jatah.Permit, within time.Duration) (told, reissued time.Duration) {
	p.Done()
	for began := time.Now(); time.Since(began) < within; {
		time.Sleep(100 * time.Millisecond)
		if told == 0 && isTold(p) {
			told = time.Since(began)
		}
		next, d := l.Acquire(context.Background(), key, 0)
		_ = next.Release(context.Background()) // if it fails, the slot returns late, which the caller sees
		if d.OK && !limittest.IsFallback(d.Source) {
			return told, time.Since(began)
		}
	}
	return told, 0
}

func TestAnIsolatedHolderIsToldFirst(t *testing.T) {
	t.Parallel()
	for _, fallback := range scale.Rows(2, jatah.FallbackLocal, jatah.FallbackWait, jatah.FallbackDeny) {
		for _, holder := range scale.Rows(1, "peer", "owner", "instance") {
			simulateCase(t, fmt.Sprint(fallback, "/", holder), func(t *testing.T) {
				var f jobFleet
				host := map[string]int{"owner": 1, "peer": 2, "instance": 4}[holder]
				if holder == "instance" {
					f = startJobServers(t, oneJob(fallback))
				} else {
					f = startJobPeers(t, 3, oneJob(fallback))
				}
				key := f.keyOf(1)
				p, _ := f.at(host).Acquire(t.Context(), key, 0)
				defer p.Release(t.Context())
				time.Sleep(time.Second)
				f.Isolate(host)
				told, reissued := contend(f.at(3), key, p, 2*oneJobTTL)
				t.Logf("told after %v, reissued after %v", told, reissued)
				if fallback == jatah.FallbackLocal {
					expect.InRange(t, "told after", told, 2*time.Second, reissued-time.Second)
					expect.InRange(t, "reissued after", reissued, told, 10*time.Second)
				} else {
					expect.InRange(t, "told after", told, oneJobTTL-2*time.Second, reissued-1)
					expect.InRange(t, "reissued after", reissued, told, oneJobTTL)
				}
			})
		}
	}
}

// The owner still has its lease, but its successor will never see what it grants or renews.
func TestAnIsolatedOwnerPromisesNoSlot(t *testing.T) {
	t.Parallel()
	for _, fallback := range []jatah.Fallback{jatah.FallbackDeny, jatah.FallbackWait} {
		simulateCase(t, fmt.Sprint(fallback), func(t *testing.T) {
			limit := oneJob(fallback)
			limit.Max = 20 // the calls that time out keep their slots for a while
			f := startJobPeers(t, 3, limit)
			key := f.keyOf(1)
			f.Isolate(1)
			for range 10 {
				if _, d := f.at(1).Acquire(t.Context(), key, time.Second); d.OK {
					t.Fatalf("got %v, want no permit", d)
				}
				time.Sleep(50 * time.Millisecond)
			}
		})
	}
}

func TestAKilledHolderIsProvenGone(t *testing.T) {
	testnode.NeedUDP(t, "only then does a refused connection prove a death")
	t.Parallel()
	for _, holder := range scale.Rows(1, 1, 2, 3) {
		simulateCase(t, fmt.Sprint(holder), func(t *testing.T) {
			f := startJobPeers(t, 3, oneJob(jatah.FallbackWait))
			key := f.keyOf(2)
			p, _ := f.at(holder).Acquire(t.Context(), key, oneJobTTL)
			f.Kill(holder)
			_, reissued := contend(f.at(holder%3+1), key, p, 5*time.Second)
			expect.InRange(t, "reissued after", reissued, 1, 3*time.Second)
		})
	}
}

// No view lists an instance, so the owner gets no proof that it has gone.
func TestAnInstanceThatClosesFreesItsSlots(t *testing.T) {
	simulate(t, func(t *testing.T) {
		f := startJobServers(t, oneJob(jatah.FallbackWait))
		p, _ := f.at(4).Acquire(t.Context(), "k", oneJobTTL)
		f.Stop(4)
		expect.Equal(t, "told", isTold(p), true)
		_, d := f.at(5).Acquire(t.Context(), "k", time.Second)
		limittest.WantOK(t, "the next Acquire", d)
	})
}

func TestAHolderIsNotToldOfTheFailureOfAnotherNode(t *testing.T) {
	t.Parallel()
	for _, fallback := range scale.Rows(1, jatah.FallbackWait, jatah.FallbackLocal, jatah.FallbackDeny) {
		for _, victim := range scale.Rows(1, 2, 1) {
			simulateCase(t, fmt.Sprint(fallback, "/", victim), func(t *testing.T) {
				f := startJobPeers(t, 3, oneJob(fallback))
				key := f.keyOf(2)
				p, _ := f.at(3).Acquire(t.Context(), key, 0)
				time.AfterFunc(oneJobTTL/3-100*time.Millisecond, func() { f.PowerOff(victim) }) // just before a renewal
				told, reissued := contend(f.at(3), key, p, 5*oneJobTTL/3)
				expect.Equal(t, "told and reissued after", []time.Duration{told, reissued}, []time.Duration{0, 0})
				expect.Is(t, "Release", p.Release(t.Context()), nil)
				expect.Equal(t, "told after Release", isTold(p), true)
			})
		}
	}
}

func TestAHolderIsNotToldInADeployment(t *testing.T) {
	t.Parallel()
	for _, fallback := range scale.Rows(1, jatah.FallbackLocal, jatah.FallbackWait) {
		for name, start := range map[string]func(*testing.T, jatah.Limit) jobFleet{
			"instance": startJobServers,
			"peer":     func(t *testing.T, l jatah.Limit) jobFleet { return startJobPeers(t, 4, l) },
		} {
			simulateCase(t, fmt.Sprint(fallback, "/", name), func(t *testing.T) {
				limit := oneJob(fallback)
				limit.TTL = 2 * time.Second
				f := start(t, limit)
				var held []*jatah.Permit
				for i := range 10 {
					p, _ := f.at(4).Acquire(t.Context(), fmt.Sprint(i), 0)
					held = append(held, p)
					p.Done()
				}
				f.RollingRestart(time.Second, 3, 2, 1)
				for _, p := range held {
					expect.Equal(t, "told", isTold(p), false)
					expect.Is(t, "Release", p.Release(t.Context()), nil)
				}
			})
		}
	}
}

// A program may ask only before it commits its work, when the permit has long been restored.
func TestDoneStaysClosedAfterAnOutage(t *testing.T) {
	t.Parallel()
	for _, dryRun := range []bool{false, true} { // a dry run must stop no work
		simulateCase(t, fmt.Sprint("dry run ", dryRun), func(t *testing.T) {
			limit := oneJob(jatah.FallbackWait)
			limit.TTL, limit.DryRun = 2*time.Second, dryRun
			f := startJobPeers(t, 3, limit)
			p, _ := f.at(2).Acquire(t.Context(), f.keyOf(1), 0)
			f.Isolate(2)
			time.Sleep(2 * limit.TTL)
			f.Net.Heal()
			time.Sleep(2 * limit.TTL)
			expect.Equal(t, "told", isTold(p), !dryRun)
			expect.Is(t, "Release", p.Release(t.Context()), nil)
		})
	}
}

func TestAPermitThatExpiresOnItsWayIsNotIssued(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const ttl = 20 * time.Millisecond
		f := startJobPeers(t, 3, jobsAtOnce(1))
		key := f.keyOf(1)
		end := f.DelayTo(2, []int{1}, ttl, ttl)
		p, d := f.at(2).Acquire(t.Context(), key, ttl)
		expect.Is(t, "Acquire", d.Err, jatah.ErrUnavailable)
		expect.Equal(t, "its result", []bool{p == nil, d.OK}, []bool{true, false})

		began := time.Now()
		time.AfterFunc(time.Second, end)
		p, d = f.at(2).AcquireWait(t.Context(), key, ttl)
		limittest.WantOK(t, "AcquireWait", d)
		expect.InRange(t, "its wait", time.Since(began), time.Second, 1300*time.Millisecond)
		expect.Equal(t, "told", isTold(p), false)
	})
}
