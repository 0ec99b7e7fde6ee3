package main

import (
	"context"
	"sync"
	"time"
)

const (
	// workers is the most jobs that a replica has taken from its queue. Most of them only wait for their turn.
	workers = 100
	// drainTime is how long a delivery may go on after a shutdown has begun. Close may need 5 s more, and Docker kills
	// a process after 10 s.
	drainTime = 4 * time.Second
)

// work delivers jobs until the channel is closed or ctx ends. It passes each job that it has taken but not delivered to
// failed, from several goroutines. When work returns, all its permits are released.
func (s *sender) work(ctx context.Context, jobs <-chan job, failed func(job, error)) {
	working, abort := context.WithCancel(context.WithoutCancel(ctx))
	defer abort()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(drainTime, abort) })()

	var pool sync.WaitGroup
	for range workers {
		pool.Go(func() {
			for j, ok := next(ctx, jobs); ok; j, ok = next(ctx, jobs) {
				if err := s.deliver(ctx, working, j); err != nil {
					failed(j, err)
				}
			}
		})
	}
	pool.Wait()
}

// next returns the next job, unless there is none or ctx has ended.
func next(ctx context.Context, jobs <-chan job) (j job, ok bool) {
	if ctx.Err() != nil {
		return j, false
	}
	select {
	case j, ok = <-jobs:
	case <-ctx.Done():
	}
	return j, ok
}
