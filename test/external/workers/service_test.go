//go:build unix

package workers

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"
)

const (
	poolSize  = 12
	permits   = 3
	permitTTL = 15 * time.Second
	jobTime   = 100 * time.Millisecond
	// pauseTime is the Retry-After of the 429. Without a pause, the workers make 20 calls in that time.
	pauseTime      = 4 * time.Second
	callsPerSecond = 5
)

// A service is what the workers call, with their name in the path:
//
//	/job/NAME   while the worker has a permit; the answer takes jobTime
//	/lost/NAME  when it learns that it has lost that permit
//	/call/NAME  with a token of the rate; after a 429, it pauses the rate
type service struct {
	url string

	mu       sync.Mutex
	running  map[*http.Request]string // the jobs that count against the limit, with their workers
	excess   []string                 // each time that too many jobs ran
	jobs     map[string]int           // that each worker has finished
	busy     time.Duration            // the sum of those jobs
	lost     []string
	stall    string // the next job of this worker gets no answer
	stalled  chan *http.Request
	throttle bool      // the next call gets a 429
	resumeAt time.Time // when the pause ends that the 429 has asked for
	early    []string  // the workers that have called during that pause
	resumed  bool      // a call has come after it
}

func startService(t *testing.T) *service {
	s := &service{running: map[*http.Request]string{}, jobs: map[string]int{}, stalled: make(chan *http.Request, 1)}
	mux := http.NewServeMux()
	mux.HandleFunc("/job/{worker}", s.job)
	mux.HandleFunc("/call/{worker}", s.call)
	mux.HandleFunc("/lost/{worker}", func(_ http.ResponseWriter, r *http.Request) {
		s.locked(func() { s.lost = append(s.lost, r.PathValue("worker")) })
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	s.url = server.URL
	return s
}

func (s *service) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *service) job(_ http.ResponseWriter, r *http.Request) {
	worker, began, finished := r.PathValue("worker"), time.Now(), time.After(jobTime)
	s.locked(func() {
		if s.running[r] = worker; len(s.running) > permits {
			s.excess = append(s.excess, fmt.Sprint(began.Format(time.StampMilli), slices.Sorted(maps.Values(s.running))))
		}
		if s.stall == worker {
			s.stall, finished = "", nil
			s.stalled <- r
		}
	})
	select {
	case <-finished:
	case <-r.Context().Done():
	}
	s.locked(func() {
		delete(s.running, r)
		s.jobs[worker]++
		s.busy += time.Since(began)
	})
}

func (s *service) call(w http.ResponseWriter, r *http.Request) {
	s.locked(func() {
		switch now := time.Now(); {
		case s.throttle:
			s.throttle, s.resumeAt = false, now.Add(pauseTime)
			w.Header().Set("Retry-After", fmt.Sprint(pauseTime.Seconds()))
			w.WriteHeader(http.StatusTooManyRequests)
		case now.Before(s.resumeAt):
			s.early = append(s.early, r.PathValue("worker"))
		case !s.resumeAt.IsZero():
			s.resumed = true
		}
	})
}

// await waits until a condition holds, which it checks under the lock.
func (s *service) await(t *testing.T, what string, condition func() bool) {
	t.Helper()
	const patience = 2 * time.Minute
	for start, holds := time.Now(), false; ; time.Sleep(5 * time.Millisecond) {
		if s.locked(func() { holds = condition() }); holds {
			return
		}
		if time.Since(start) > patience {
			s.locked(func() { t.Fatalf("waited %v until %s; jobs: %v", patience, what, s.jobs) })
		}
	}
}

// awaitAll waits until each worker has finished one more job, and begins a new count.
func (s *service) awaitAll(t *testing.T) {
	t.Helper()
	s.locked(func() { clear(s.jobs) })
	s.await(t, "all workers run jobs", func() bool { return len(s.jobs) == poolSize })
	s.locked(func() { clear(s.jobs); s.busy = 0 })
}

// checkTurns lets the pool run about 20 jobs for each worker, and checks that all get about the same number.
func (s *service) checkTurns(t *testing.T, when string) {
	t.Helper()
	s.awaitAll(t)
	start := time.Now()
	s.await(t, "the pool has run its jobs", func() bool { return s.busy >= 20*poolSize*jobTime })
	s.locked(func() {
		counts := slices.Sorted(maps.Values(s.jobs))
		least, most := counts[0], counts[len(counts)-1]
		if len(counts) < poolSize || 10*most > 12*least {
			t.Errorf("%s, the workers have run %v jobs, want all %d within 20%%", when, s.jobs, poolSize)
		}
		t.Logf("%s: %d to %d jobs each, %.1f%% of the permits in use", when, least, most,
			100*s.busy.Seconds()/permits/time.Since(start).Seconds())
	})
	s.checkPermits(t, when)
}

// checkPermits checks that the limit has held, and that only the given workers have lost a permit.
func (s *service) checkPermits(t *testing.T, when string, wantLost ...string) {
	t.Helper()
	s.locked(func() {
		if len(s.excess) > 0 {
			t.Errorf("%s, more than %d jobs ran %d times, first at %s", when, permits, len(s.excess), s.excess[0])
		}
		if !slices.Equal(s.lost, wantLost) {
			t.Errorf("%s, %q have lost a permit, want %q", when, s.lost, wantLost)
		}
		s.excess, s.lost = nil, nil
	})
}

// pause answers one call with a 429, and returns the workers that have called during the pause.
func (s *service) pause(t *testing.T) (early []string) {
	t.Helper()
	s.locked(func() { s.throttle = true })
	s.await(t, "the calls resume", func() bool { early = s.early; return s.resumed })
	t.Logf("%d calls have followed the 429", len(early))
	return early
}
