// Package parallel runs calls that mostly wait, several at a time.
package parallel

import (
	"context"
	"sync"
	"sync/atomic"
)

// All is [Each] for calls that cannot fail, and that must all be made.
func All(workers, n int, do func(i int)) {
	_ = Each(context.Background(), workers, n, func(_ context.Context, i int) error {
		do(i)
		return nil
	})
}

// Each calls do for the indexes 0 to n-1, with at most workers calls at a time, and returns when none is running. The
// first error cancels the context of the other calls, and no more begin. Each returns that error, or the cause of ctx
// if ctx has ended before all calls were made.
func Each(ctx context.Context, workers, n int, do func(ctx context.Context, i int) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var (
		running         sync.WaitGroup
		next, succeeded atomic.Int64
	)
	for range min(workers, n) {
		running.Go(func() {
			for i := int(next.Add(1) - 1); i < n && ctx.Err() == nil; i = int(next.Add(1) - 1) {
				if err := do(ctx, i); err != nil {
					stop(err)
					return
				}
				succeeded.Add(1)
			}
		})
	}
	running.Wait()
	if int(succeeded.Load()) < n {
		return context.Cause(ctx)
	}
	return nil
}
