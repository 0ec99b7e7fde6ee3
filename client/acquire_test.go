package client_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/testkit/expect"
)

var oneJob = jatah.Limit{Name: "jobs", Algorithm: jatah.Concurrency, Max: 1, TTL: 30 * time.Second}

// failing answers with outage between two times from now, and otherwise with healthy.
func failing(healthy http.Handler, outage http.HandlerFunc, from, to time.Duration) http.HandlerFunc {
	began := time.Now()
	return func(w http.ResponseWriter, r *http.Request) {
		if since := time.Since(began); since < from || since >= to {
			healthy.ServeHTTP(w, r)
			return
		}
		io.Copy(io.Discard, r.Body) // or the server would not notice a hang-up
		outage(w, r)
	}
}

func frozen(healthy http.Handler, from, to time.Duration) http.HandlerFunc {
	return failing(healthy, unresponsive, from, to)
}

// delayed holds up each request and each response for the times that delays returns.
func delayed(next http.Handler, delays func() (request, response time.Duration)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		request, response := delays()
		time.Sleep(request)
		held := httptest.NewRecorder()
		next.ServeHTTP(held, r)
		time.Sleep(response)
		w.WriteHeader(held.Code)
		w.Write(held.Body.Bytes())
	}
}

// Each job lasts for several requests of those who wait.
func TestWaitersGetTheirPermitsInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		jobs, began := clientOfNode(t, client.Config{}, oneJob).Limiter("jobs"), time.Now()
		starts := make([]time.Duration, 5)
		var wg sync.WaitGroup
		for i := range starts {
			wg.Go(func() {
				p, d := jobs.AcquireWait(t.Context(), key("u"), 0)
				wantError(t, i, d.Err, nil)
				starts[i] = time.Since(began).Round(time.Second)
				time.Sleep(time.Minute + ms) // not at the instant of a renewal, which would outlive the test
				wantDone(t, "at the end of the job", p, false)
				wantError(t, "Release", p.Release(t.Context()), nil)
			})
			time.Sleep(time.Second)
		}
		wg.Wait()
		want := []time.Duration{0, time.Minute, 2 * time.Minute, 3 * time.Minute, 4 * time.Minute}
		if !slices.Equal(starts, want) {
			t.Errorf("the jobs began at %v, want %v", starts, want)
		}
	})
}

func TestTheLifetimeOfAPermitBeginsAfterItsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		jobs := clientOfNode(t, client.Config{}, oneJob).Limiter("jobs")
		first, _ := jobs.Acquire(t.Context(), key("u"), 0)
		time.AfterFunc(4*time.Second, func() { first.Release(t.Context()) })
		p, _ := jobs.AcquireWait(t.Context(), key("u"), time.Second)
		expect.InRange(t, "lifetime", time.Until(p.Expires()), 990*ms, time.Second)
	})
}

func TestAcquireWaitEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := node(t, oneJob, perSecond("api", 1, 1))
		n.SetOverride(t.Context(), "jobs", jatah.Override{Key: "banned", Block: true})
		n.SetOverride(t.Context(), "jobs", jatah.Override{Key: "timed", Block: true, Until: time.Now().Add(time.Hour)})
		c := clientOf(t, client.Config{}, api(n))
		held, _ := c.Limiter("jobs").Acquire(t.Context(), key("u"), 0)
		defer held.Release(t.Context())
		cancelled, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		for _, row := range []struct {
			ctx        func() context.Context
			limit, key string
			want       error
			after      time.Duration
		}{
			{func() context.Context { return cancelled }, "jobs", "u", context.Canceled, time.Second},
			{func() context.Context { return cancelled }, "jobs", "free", context.Canceled, 0},
			{func() context.Context { return within(t, time.Minute) }, "jobs", "u", context.DeadlineExceeded, time.Minute},
			{func() context.Context { return within(t, ms/2) }, "jobs", "u", context.DeadlineExceeded, ms / 2},
			{func() context.Context { return within(t, time.Minute) }, "jobs", "timed", client.ErrDeadline, 0},
			{t.Context, "jobs", "banned", client.ErrImpossible, 0},
			{t.Context, "jobs", "", client.ErrInvalid, 0},
			{t.Context, "api", "u", client.ErrInvalid, 0},
			{t.Context, "none", "u", client.ErrUnknownLimit, 0},
		} {
			began, what := time.Now(), fmt.Sprint(row.limit, " ", row.key)
			p, d := c.Limiter(row.limit).AcquireWait(row.ctx(), key(row.key), 0)
			wantError(t, what, d.Err, row.want)
			expect.Equal(t, what+": it has passed", d.OK || p != nil, false)
			expect.Equal(t, what+": time to fail", time.Since(began), row.after)
		}
	})
}

func TestAcquireWaitLeavesAFrozenNodeBeforeItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hosts, healthy := newNetwork(t), api(node(t, oneJob))
		hosts.serve("n1", frozen(healthy, 0, time.Hour))
		hosts.serve("n2", healthy)
		jobs := hosts.client(client.Config{}, "n1", "n2").Limiter("jobs")
		_, d := jobs.AcquireWait(within(t, 5*time.Second), key("u"), time.Second)
		wantError(t, "AcquireWait", d.Err, nil)
	})
}

func TestAcquireWaitOutlastsARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hosts, healthy := newNetwork(t), api(node(t, oneJob))
		time.AfterFunc(time.Minute, func() { hosts.serve("n1", healthy) })
		_, d := hosts.client(client.Config{}, "n1").Limiter("jobs").AcquireWait(t.Context(), key("u"), time.Second)
		wantError(t, "AcquireWait", d.Err, nil)
	})
}

// The oldest waiter is always about to give up. A permit that it misses would stop all jobs for the whole TTL.
func TestWaitersWithDeadlinesLoseNoPermitUnderOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		far := delayed(api(node(t, oneJob)), func() (_, _ time.Duration) { return 5 * ms, 5 * ms })
		jobs := clientOf(t, client.Config{}, far).Limiter("jobs")
		var ran atomic.Int64
		var wg sync.WaitGroup
		for range 200 {
			wg.Go(func() {
				if p, d := jobs.AcquireWait(within(t, time.Second), key("u"), 0); d.OK {
					ran.Add(1)
					time.Sleep(87 * ms)
					p.Release(t.Context())
				}
			})
			time.Sleep(10 * ms)
		}
		wg.Wait()
		expect.InRange(t, "jobs in 3 s", ran.Load(), 27, 31)
		expect.Equal(t, "held at the end", peek(t, jobs, key("u")).Held, 0)
	})
}

func TestAPermitThatHasExpiredOnItsWayIsNotReturned(t *testing.T) {
	for name, late := range map[string][2]time.Duration{"request": {600 * ms, 0}, "response": {0, 600 * ms}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var isLate atomic.Bool // the next request only
				jobs := clientOf(t, client.Config{}, delayed(api(node(t, oneJob)), func() (_, _ time.Duration) {
					if isLate.Swap(false) {
						return late[0], late[1]
					}
					return 0, 0
				})).Limiter("jobs")

				isLate.Store(true)
				p, d := jobs.Acquire(t.Context(), key("u"), 500*ms)
				wantError(t, "Acquire", d.Err, client.ErrPermit)
				expect.Equal(t, "it has passed", d.OK || p != nil, false)
				synctest.Wait()
				expect.Equal(t, "held", peek(t, jobs, key("u")).Held, 0)

				isLate.Store(true)
				p, _ = jobs.AcquireWait(t.Context(), key("u"), 500*ms)
				wantDone(t, "after AcquireWait", p, false)
				expect.InRange(t, "lifetime", time.Until(p.Expires()), 490*ms, 500*ms)

				isLate.Store(true)
				_, d = jobs.Acquire(t.Context(), key("v"), 700*ms)
				wantError(t, "a permit that is late, but in time", d.Err, nil)
			})
		})
	}
}
