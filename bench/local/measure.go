package local

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/jatah-io/jatah/bench/internal/servers"
)

// ErrWrongAnswers means that a peer did not follow its limit, so the measurement is void.
var ErrWrongAnswers = errors.New("local: a peer answered other than its limit says")

// known opens the peer and shows it the first n keys, each as a new string. Under the limit spent, this uses them up.
func (p peer) known(ctx context.Context, q quota, n int) (*subject, error) {
	s, err := p.open(ctx, q, n)
	if err != nil {
		return nil, fmt.Errorf("opening %s: %w", p.name, err)
	}
	for i := range n {
		if i%4096 == 0 && ctx.Err() != nil {
			s.close()
			return nil, ctx.Err()
		}
		if !s.take(keyOf(i)) {
			s.close()
			return nil, fmt.Errorf("%w: the first request of %q was denied", ErrWrongAnswers, keyOf(i))
		}
		if q == spent {
			s.take(keyOf(i))
		}
	}
	return s, nil
}

// cost is the measurement of one turn of a peer.
type cost struct {
	ops     int64
	allowed int64
	clock   time.Duration
	cpu     time.Duration // of the whole process, with what the peer does in the background
	mallocs uint64
}

// chunk is the number of takes between two looks at the clock.
const chunk = 1024

// turn takes from the drawn keys for the given time, on the given number of goroutines.
func (s *subject) turn(d *draws, goroutines int, length time.Duration) (cost, error) {
	var c cost
	var before, after runtime.MemStats
	results := make([]cost, goroutines)
	var ready, done sync.WaitGroup
	begin := make(chan time.Time)
	for g := range goroutines {
		ready.Add(1)
		done.Go(func() {
			// Each starts elsewhere, or all would touch the same keys at the same time.
			at := g * (d.mask + 1) / goroutines
			ready.Done()
			end := (<-begin).Add(length)
			for results[g].ops == 0 || time.Now().Before(end) {
				results[g].allowed += s.some(d, at)
				results[g].ops += chunk
				at += chunk
			}
		})
	}
	ready.Wait()
	runtime.ReadMemStats(&before)
	cpu, err := servers.OwnCPU()
	if err != nil {
		return c, err
	}
	start := time.Now()
	for range goroutines {
		begin <- start
	}
	done.Wait()
	c.clock = time.Since(start)
	used, err := servers.OwnCPU()
	if err != nil {
		return c, err
	}
	runtime.ReadMemStats(&after)
	c.cpu = used - cpu
	c.mallocs = after.Mallocs - before.Mallocs
	for _, r := range results {
		c.ops += r.ops
		c.allowed += r.allowed
	}
	return c, nil
}

// mostWarm bounds the time for going through the draws before a turn.
const mostWarm = time.Second

// warm goes through the draws before a turn, so that the processor's caches are filled.
func (s *subject) warm(ctx context.Context, d *draws) error {
	end := time.Now().Add(mostWarm)
	for done := 0; done < d.mask+1 && time.Now().Before(end); done += chunk {
		s.some(d, done)
	}
	return ctx.Err()
}

// some takes a chunk of drawn keys and counts those allowed. It is the loop that is measured.
//
//go:noinline
func (s *subject) some(d *draws, at int) (allowed int64) {
	take := s.take
	for i := at; i < at+chunk; i++ {
		if take(d.at(i)) {
			allowed++
		}
	}
	return allowed
}

// expect checks that the peer allowed all requests or none, depending on the limit.
func (c cost) expect(q quota) error {
	deniedWrongly := q == ample && c.allowed != c.ops
	allowedWrongly := q == spent && c.allowed != 0
	if deniedWrongly || allowedWrongly {
		return fmt.Errorf("%w: %d of %d allowed, limit %d per %v", ErrWrongAnswers, c.allowed, c.ops, q.tokens, q.per)
	}
	return nil
}

// per is the time for each operation, in nanoseconds.
func (c cost) per(d time.Duration) float64 { return float64(d) / float64(c.ops) }

// quietHeap collects until no garbage is left. Objects with finalizers and objects in pools need a second round.
func quietHeap() {
	runtime.GC()
	runtime.GC()
}
