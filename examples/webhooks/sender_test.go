//go:build system

// The tests use Jatah's internal test kit, so leave them out when you copy the example.

package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

// A destination is the service that gets the webhooks. Each tenant has a path there.
type destination struct {
	answerAfter time.Duration
	throttle    func(path string, nth int) bool // whether the nth request of a path gets a 429; may be nil

	mu        sync.Mutex
	arrivals  map[string][]time.Time // by path
	running   map[string]int
	most      int // of running
	delivered []string
}

func (d *destination) RoundTrip(r *http.Request) (*http.Response, error) {
	path := r.URL.Path
	d.mu.Lock()
	defer d.mu.Unlock()
	d.arrivals[path] = append(d.arrivals[path], time.Now())
	if d.throttle != nil && d.throttle(path, len(d.arrivals[path])) {
		head := http.Header{"Retry-After": {"30"}}
		return &http.Response{StatusCode: http.StatusTooManyRequests, Header: head, Body: http.NoBody}, nil
	}
	d.running[path]++
	d.most = max(d.most, d.running[path])
	d.mu.Unlock()
	select {
	case <-time.After(d.answerAfter):
	case <-r.Context().Done():
	}
	d.mu.Lock()
	d.running[path]--
	if err := context.Cause(r.Context()); err != nil {
		return nil, err
	}
	d.delivered = append(d.delivered, r.Header.Get("Idempotency-Key"))
	return &http.Response{StatusCode: http.StatusNoContent, Body: http.NoBody}, nil
}

// A fleet is three replicas on an in-memory network.
type fleet struct {
	*testnode.Cluster
	to      *destination
	working sync.WaitGroup
	made    int // jobs

	mu     sync.Mutex
	failed []error
}

func startFleet(t *testing.T, to *destination) *fleet {
	to.arrivals, to.running = map[string][]time.Time{}, map[string]int{}
	f := &fleet{Cluster: testnode.StartCluster(t, 3, testnode.Config{}), to: to}
	f.SetDelay(500*time.Microsecond, 500*time.Microsecond)
	for _, node := range f.Nodes() {
		_, err := newSender(node, to)
		expect.Is(t, "defining the limits", err, nil)
	}
	time.Sleep(3 * time.Second)
	return f
}

// send lets the replica of a host work on n jobs of each tenant. The channel is closed when it has finished.
func (f *fleet) send(ctx context.Context, host, n int, tenants ...string) <-chan struct{} {
	s, err := newSender(f.Node(host), f.to)
	expect.Is(f.T, "newSender", err, nil)
	jobs, finished := make(chan job, n*len(tenants)), make(chan struct{})
	for range n {
		for _, tenant := range tenants {
			f.made++
			jobs <- job{ID: fmt.Sprint(f.made), Tenant: tenant, URL: "https://hooks.example/" + tenant}
		}
	}
	close(jobs)
	f.working.Go(func() {
		defer close(finished)
		s.work(ctx, jobs, func(_ job, err error) {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.failed = append(f.failed, err)
		})
	})
	return finished
}

// finish waits for the replicas, and checks that each job was either delivered once or given back.
func (f *fleet) finish(wantFailed int) {
	f.T.Helper()
	f.working.Wait()
	if len(f.failed) != wantFailed {
		f.T.Errorf("%d jobs have failed, want %d: %v", len(f.failed), wantFailed, errors.Join(f.failed...))
	}
	distinct := len(slices.Compact(slices.Sorted(slices.Values(f.to.delivered))))
	if distinct != len(f.to.delivered) || distinct+len(f.failed) != f.made {
		f.T.Errorf("%d deliveries of %d jobs, and %d failures; want %d jobs in all",
			len(f.to.delivered), distinct, len(f.failed), f.made)
	}
}

// gaps returns the shortest and the longest time between two requests of a path.
func (d *destination) gaps(path string) (shortest, longest time.Duration) {
	var all []time.Duration
	for i, at := range d.arrivals[path][1:] {
		all = append(all, at.Sub(d.arrivals[path][i]))
	}
	return slices.Min(all), slices.Max(all)
}

func TestEachTenantGetsItsRateFromAllReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, start := startFleet(t, &destination{answerAfter: 20 * time.Millisecond}), time.Now()
		for host, n := range []int{60, 30, 10} {
			f.send(t.Context(), host+1, n, "acme", "globex")
		}
		f.finish(0)
		if took := time.Since(start); took > 11*time.Second {
			t.Errorf("100 jobs of each tenant took %v, want about 10 s", took)
		}
		for path := range f.to.arrivals {
			if shortest, _ := f.to.gaps(path); shortest < 95*time.Millisecond {
				t.Errorf("two requests of %s were %v apart, want 100 ms", path, shortest)
			}
		}
	})
}

func TestThreeSlowJobsRunAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const longerThanTheTTL = 45 * time.Second
		f := startFleet(t, &destination{answerAfter: longerThanTheTTL})
		for host := range 3 {
			f.send(t.Context(), host+1, 3, "acme")
		}
		f.finish(0)
		if f.to.most != 3 {
			t.Errorf("%d jobs ran at a time, want 3", f.to.most)
		}
	})
}

func TestOne429PausesTheTenantAtAllReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const throttled = 10
		f := startFleet(t, &destination{
			answerAfter: 20 * time.Millisecond,
			throttle:    func(path string, nth int) bool { return path == "/acme" && nth == throttled },
		})
		for host := range 3 {
			f.send(t.Context(), host+1, 10, "acme", "globex")
		}
		f.finish(0)
		at := f.to.arrivals["/acme"]
		if pause := at[throttled].Sub(at[throttled-1]); pause < 30*time.Second || pause > 31*time.Second {
			t.Errorf("the next request came %v after the 429, want 30 s", pause)
		}
		if shortest, _ := f.to.gaps("/acme"); shortest < 95*time.Millisecond {
			t.Errorf("two requests were %v apart, want no burst after the pause", shortest)
		}
		if _, longest := f.to.gaps("/globex"); longest > time.Second {
			t.Errorf("another tenant had to wait for %v", longest)
		}
	})
}

func TestAShutdownLosesNoPermitAndNoJob(t *testing.T) {
	for _, c := range []struct {
		name        string
		answerAfter time.Duration
		failed      int
	}{
		{"running jobs finish", drainTime - time.Second, 2},
		{"running jobs are aborted", time.Minute, 5},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := startFleet(t, &destination{answerAfter: c.answerAfter})
				ctx, terminate := context.WithCancel(t.Context())
				finished := f.send(ctx, 1, 5, "acme")
				time.Sleep(time.Second)
				terminate()
				<-finished
				f.finish(c.failed)
				f.Stop(1)

				for i := range 3 {
					permit, d := f.Limiter(2, "running").Acquire(t.Context(), jatah.Key("acme", "hooks.example"), 0)
					if !d.OK {
						t.Errorf("permit %d after the shutdown: %v", i+1, d)
					}
					defer permit.Release(t.Context())
				}
			})
		})
	}
}

func TestAReplicaThatIsCutOffStopsBeforeOthersGetItsPermits(t *testing.T) {
	for cut := 1; cut <= 3; cut++ { // one of them owns the key
		synctest.Test(t, func(t *testing.T) {
			f := startFleet(t, &destination{answerAfter: 2 * time.Minute})
			f.send(t.Context(), cut, 3, "acme")
			time.Sleep(time.Second)
			f.send(t.Context(), cut%3+1, 3, "acme")
			f.Isolate(cut)
			f.finish(3)
			for _, err := range f.failed {
				expect.Is(t, "the job's error", err, errPermitLost)
			}
			if f.to.most != 3 {
				t.Errorf("%d jobs ran at a time, want 3", f.to.most)
			}
		})
	}
}
