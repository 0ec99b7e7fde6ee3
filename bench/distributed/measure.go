package distributed

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/bench/report"
)

// tally holds the callers' results in one measurement.
type tally struct {
	calls  int64
	failed int64 // calls without an answer
	answer
	err error // the first failure
}

func (s *tally) add(a answer, err error) {
	s.calls++
	if err != nil {
		s.failed++
		if s.err == nil {
			s.err = err
		}
		return
	}
	s.answer = s.plus(a)
}

func (s *tally) merge(o tally) {
	s.calls += o.calls
	s.failed += o.failed
	s.answer = s.plus(o.answer)
	if s.err == nil {
		s.err = o.err
	}
}

// decisions counts the regular decisions. It leaves out fallbacks, and denials by an ample limit.
func (s *tally) decisions() int { return s.allowed }

// check denies a measurement in which nothing was decided.
func (s *tally) check(t *target) error {
	switch {
	case s.decisions() > 0:
		return nil
	case s.err != nil:
		return fmt.Errorf("distributed: %s decided nothing: %w", t.name, s.err)
	}
	return fmt.Errorf(
		"distributed: %s allowed nothing, but denied %d although the limit is ample, and %d were decided by a fallback",
		t.name, s.denied, s.byFallback())
}

// uncounted describes the calls that did not count, or returns "". Under an ample limit, denials do not count.
func (s *tally) uncounted(ample bool) string {
	all := float64(s.failed) + float64(s.allowed+s.denied+s.byFallback())
	var parts []string
	add := func(n int, what string) {
		if n > 0 {
			parts = append(parts, fmt.Sprintf("%.2g%% %s", 100*float64(n)/all, what))
		}
	}
	add(int(s.failed), "failed")
	add(s.byFallback(), "were decided by a fallback")
	if ample {
		add(s.denied, "were denied although the limit is ample")
	}
	text := strings.Join(parts, ", ")
	if s.err != nil {
		text += fmt.Sprintf(" (%v)", s.err)
	}
	return text
}

// patience is how long a measurement waits for a caller's first decision on a busy machine.
const patience = 20 * time.Second

// timed has one caller run for a while and counts how long each call took.
func timed(ctx context.Context, t *target, length time.Duration) (*report.Histogram, tally, error) {
	c := callersOf(t, 1)[0]
	h := new(report.Histogram)
	var s tally
	for start := time.Now(); ctx.Err() == nil; {
		before := time.Now()
		a, err := c.call(ctx)
		h.Add(time.Since(before))
		s.add(a, err)
		elapsed := before.Sub(start)
		done := elapsed > length && s.decisions() > 0
		if done || elapsed > length+patience {
			err := s.check(t)
			return h, s, err
		}
	}
	return nil, s, ctx.Err()
}

// speed is the result of one measurement.
type speed struct {
	perSecond float64       // decisions
	cpu       time.Duration // of all processes, for each decision
	tally
}

// together has callers run at once for a while, and each until it got a decision.
func together(ctx context.Context, t *target, callers int, length time.Duration) (speed, error) {
	var stop atomic.Bool
	var wg sync.WaitGroup
	cs := callersOf(t, callers)
	seen := make([]tally, callers)
	before, err := t.cpu()
	if err != nil {
		return speed{}, err
	}
	start := time.Now()
	for i, c := range cs {
		wg.Go(func() {
			var s tally // of its own, so that callers share no cache line
			awaitsFirst := func() bool {
				return s.decisions() == 0 && ctx.Err() == nil && time.Since(start) < length+patience
			}
			for !stop.Load() || awaitsFirst() {
				s.add(c.call(ctx))
			}
			seen[i] = s
		})
	}
	sleep(ctx, length)
	stop.Store(true)
	wg.Wait()
	took := time.Since(start)
	after, err := t.cpu()
	var sum speed
	for _, s := range seen {
		sum.merge(s)
	}
	if err := errors.Join(ctx.Err(), err); err != nil {
		return sum, err
	}
	if err := sum.check(t); err != nil {
		return sum, err
	}
	sum.perSecond = float64(sum.decisions()) / took.Seconds()
	sum.cpu = (after - before) / time.Duration(sum.decisions())
	return sum, nil
}

func sleep(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
	case <-t.C:
	}
}
