package distributed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// tally holds the results of one caller, or the sum of several.
type tally struct {
	calls, decisions int   // failures, denials and fallbacks are not decisions
	err              error // the first failure
	took, cpu        time.Duration
}

// patience is how long a measurement waits for a caller's first decision on a busy machine.
const patience = 20 * time.Second

// load runs callers for a while, each of which calls again as soon as it has an answer.
func (t target) load(ctx context.Context, callers int, length time.Duration) (sum tally, err error) {
	var stop atomic.Bool
	var wg sync.WaitGroup
	key, seen := t.drawn(), make([]tally, callers)
	before, errBefore := t.cpu()
	start := time.Now()
	for i := range seen {
		wg.Go(func() {
			var s tally // of its own, so that callers share no cache line
			awaitsFirst := func() bool {
				return s.decisions == 0 && ctx.Err() == nil && time.Since(start) < length+patience
			}
			for ; !stop.Load() || awaitsFirst(); s.calls++ {
				if ok, err := t.take(ctx, key(i, s.calls)); ok {
					s.decisions++
				} else {
					s.err = cmp.Or(s.err, err)
				}
			}
			seen[i] = s
		})
	}
	sleep(ctx, length)
	stop.Store(true)
	wg.Wait()
	sum.took = time.Since(start)
	sleep(ctx, t.settle)
	after, errAfter := t.cpu()
	sum.cpu = after - before
	for _, s := range seen {
		sum.calls += s.calls
		sum.decisions += s.decisions
		sum.err = cmp.Or(sum.err, s.err)
	}
	if sum.decisions == 0 {
		err = errors.Join(fmt.Errorf("distributed: %s admitted none of %d calls", t.name, sum.calls), sum.err)
	}
	return sum, errors.Join(ctx.Err(), err, errBefore, errAfter)
}

// timed returns a target for a single caller, which records the latency of each call in h, in nanoseconds.
func (t target) timed(h *hdrhistogram.Histogram) target {
	take := t.take
	t.take = func(ctx context.Context, key string) (bool, error) {
		start := time.Now()
		ok, err := take(ctx, key)
		return ok, cmp.Or(err, h.RecordValue(int64(time.Since(start))))
	}
	return t
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
