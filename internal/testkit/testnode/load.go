package testnode

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/jatah-io/jatah"
)

// A Load runs requests side by side, and records their decisions. Its zero value is ready for concurrent use.
type Load struct {
	running sync.WaitGroup

	mu    sync.Mutex
	calls Calls
}

// Go makes a request on a new goroutine.
func (l *Load) Go(request func() jatah.Decision) { l.running.Go(func() { l.Do(request) }) }

// Do makes a request.
func (l *Load) Do(request func() jatah.Decision) jatah.Decision {
	began := time.Now()
	d := request()
	l.Record(began, d)
	return d
}

// Record adds decisions that have just arrived.
func (l *Load) Record(began time.Time, decisions ...jatah.Decision) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, d := range decisions {
		l.calls = append(l.calls, Call{d, began, time.Since(began)})
	}
}

// Flush returns the calls that have ended since the previous Flush.
func (l *Load) Flush() (calls Calls) {
	l.mu.Lock()
	defer l.mu.Unlock()
	calls, l.calls = l.calls, nil
	return calls
}

// Wait is like [Load.Flush], but first waits for the requests of [Load.Go].
func (l *Load) Wait() Calls {
	l.running.Wait()
	return l.Flush()
}

// Send makes n requests like one caller, who waits for each decision, and then for a gap.
func Send(n int, gap time.Duration, request func(i int) jatah.Decision) Calls {
	var load Load
	for i := range n {
		load.Do(func() jatah.Decision { return request(i) })
		time.Sleep(gap)
	}
	return load.Flush()
}

// Spray makes n requests like many callers: one begins after each gap, however long the earlier ones wait.
func Spray(n int, gap time.Duration, request func(i int) jatah.Decision) Calls {
	var load Load
	for i := range n {
		load.Go(func() jatah.Decision { return request(i) })
		time.Sleep(gap)
	}
	return load.Wait()
}

// Arrive keeps requests coming until stop is called or the test ends. One goroutine calls next, starts the request,
// and pauses, so what next draws from a seed does not depend on the scheduler. stop waits for the requests.
func (c *Cluster) Arrive(next func() (request func(), pause time.Duration)) (stop func()) {
	ctx, cancel := context.WithCancel(c.T.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			request, pause := next()
			running.Go(request)
			select {
			case <-ctx.Done():
			case <-time.After(pause):
			}
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// Concurrently calls f with 0 to n-1, each on a goroutine of its own, and waits for the calls.
func Concurrently(n int, f func(i int)) {
	var calls sync.WaitGroup
	for i := range n {
		calls.Go(func() { f(i) })
	}
	calls.Wait()
}

// Poisson returns the time until the next of independent requests, of which so many arrive in a second.
func Poisson(random *rand.Rand, perSecond float64) time.Duration {
	return time.Duration(random.ExpFloat64() * float64(time.Second) / perSecond)
}

// NewRandom is like rand.New(rand.NewPCG(seed, stream)), but its result is safe for concurrent use.
func NewRandom(seed, stream uint64) *rand.Rand {
	return rand.New(&lockedSource{pcg: rand.NewPCG(seed, stream)})
}

type lockedSource struct {
	mu  sync.Mutex
	pcg *rand.PCG
}

func (s *lockedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pcg.Uint64()
}
