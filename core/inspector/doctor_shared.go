package inspector

import (
	"context"
	"sync"
	"time"

	"github.com/jatah-io/jatah/internal/lib/chans"
)

// Shared lets callers at about the same time share one run of a costly examination. The zero value is ready.
type Shared[T any] struct {
	mu   sync.Mutex
	last *sharedRun[T]
}

type sharedRun[T any] struct {
	begun  time.Time
	done   chan struct{}
	result T // set when done is closed, as is err
	err    error
}

// Do returns the result of the last run if reuse accepts that run. Otherwise it starts one with the given timeout.
func (s *Shared[T]) Do(
	ctx context.Context, reuse func(age time.Duration, running bool) bool, timeout time.Duration,
	examine func(context.Context) (T, error),
) (none T, _ error) {
	s.mu.Lock()
	run := s.last
	if run == nil || !reuse(time.Since(run.begun), !chans.Closed(run.done)) {
		run = &sharedRun[T]{begun: time.Now(), done: make(chan struct{})}
		s.last = run
		go func() { // the run is shared, so one caller's context must not end it
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
			defer cancel()
			run.result, run.err = examine(ctx)
			close(run.done)
		}()
	}
	s.mu.Unlock()
	if !chans.Receive(ctx, run.done) {
		return none, ctx.Err()
	}
	return run.result, run.err
}

// IsRunning lets only concurrent callers of [Shared.Do] share a run. Members would reject many rounds at once.
func IsRunning(_ time.Duration, running bool) bool { return running }
