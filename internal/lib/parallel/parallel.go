// Package parallel runs calls that mostly wait, several at a time.
package parallel

import (
	"context"
	"sync"
	"sync/atomic"
)

// Range calls do for all elements of a list at once, and returns when all calls have.
func Range[T any](list []T, do func(i int, element T)) {
	All(len(list), len(list), func(i int) { do(i, list[i]) })
}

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
//
// The caller is the first worker, and each worker starts the next before it works through what is left. So calls that
// wait overlap, while calls that need no wait are done before many goroutines have started.
func Each(ctx context.Context, workers, n int, do func(ctx context.Context, i int) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var (
		running         sync.WaitGroup
		next, succeeded atomic.Int64
		work            func(worker int)
	)
	work = func(worker int) {
		if worker < workers && int(next.Load()) < n-1 {
			running.Go(func() { work(worker + 1) })
		}
		for i := int(next.Add(1) - 1); i < n && ctx.Err() == nil; i = int(next.Add(1) - 1) {
			if err := do(ctx, i); err != nil {
				stop(err)
				return
			}
			succeeded.Add(1)
		}
	}
	work(1)
	running.Wait()
	if int(succeeded.Load()) < n {
		return context.Cause(ctx)
	}
	return nil
}
