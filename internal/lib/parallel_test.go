package lib_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah/internal/lib/parallel"
)

func TestEachBoundsItsCallsAndStopsAtTheFirstError(t *testing.T) {
	failure := errors.New("failure")
	for _, c := range []struct {
		failing, calls int
		took           time.Duration
		err            error
	}{{-1, 10, 4 * time.Second, nil}, {4, 6, 1500 * time.Millisecond, failure}} {
		synctest.Test(t, func(t *testing.T) {
			var calls atomic.Int64
			began := time.Now()
			err := parallel.Each(t.Context(), 3, 10, func(ctx context.Context, i int) error {
				calls.Add(1)
				if i == c.failing {
					time.Sleep(time.Second / 2)
					return failure
				}
				select {
				case <-time.After(time.Second):
				case <-ctx.Done():
				}
				return ctx.Err()
			})
			if took := time.Since(began); !errors.Is(err, c.err) || int(calls.Load()) != c.calls || took != c.took {
				t.Errorf("got %v after %d calls and %v, want %+v", err, calls.Load(), took, c)
			}
		})
	}
}
