package api_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/inspect"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/limittest"
	"github.com/jatah-io/jatah/internal/testkit/testnode"
)

func hasEnded(work interface{ Done() <-chan struct{} }) bool {
	synctest.Wait()
	select {
	case <-work.Done():
		return true
	default:
		return false
	}
}

// waitBehind starts a call of AcquireWait for the key "k", and returns what waits for its Decision.
func waitBehind(ctx context.Context, jobs *jatah.Limiter) func() jatah.Decision {
	decided := make(chan jatah.Decision, 1)
	go func() {
		_, d := jobs.AcquireWait(ctx, "k", time.Second)
		decided <- d
	}()
	synctest.Wait()
	return sync.OnceValue(func() jatah.Decision { return <-decided })
}

func TestMistakesOfAcquireWaitFailAtOnce(t *testing.T) {
	alone(t, limittest.Permits(1, time.Minute), func(t *testing.T, n *jatah.Node, jobs *jatah.Limiter) {
		jobs.Acquire(t.Context(), "k", time.Minute)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		waitBehind(ctx, jobs)
		tokens := testnode.Limit(t, n, jatah.Limit{Name: "api", Rate: jatah.PerSecond(1)})
		began := time.Now()
		_, noKey := jobs.AcquireWait(t.Context(), "", 0)
		_, longTTL := jobs.AcquireWait(t.Context(), "k", time.Hour)
		_, ofTokens := tokens.AcquireWait(t.Context(), "k", 0)
		for _, d := range []jatah.Decision{noKey, longTTL, ofTokens} {
			expect.Is(t, "AcquireWait", d.Err, jatah.ErrInvalid)
		}
		expect.Equal(t, "the wait", time.Since(began), 0)
	})
}

func TestAllWaitsForAPermitEndWithTheirLimitOrNode(t *testing.T) {
	for want, end := range map[error]func(*jatah.Node){
		jatah.ErrUnknownLimit: func(n *jatah.Node) { testnode.Remove(n, "jobs") },
		jatah.ErrClosed:       func(n *jatah.Node) { _ = n.Close() },
	} {
		alone(t, limittest.Permits(1, time.Minute), func(t *testing.T, n *jatah.Node, jobs *jatah.Limiter) {
			jobs.Acquire(t.Context(), "k", time.Minute)
			head, behind, began := waitBehind(t.Context(), jobs), waitBehind(t.Context(), jobs), time.Now()
			end(n)
			expect.Is(t, "the head", head().Err, want)
			expect.Is(t, "the call behind it", behind().Err, want)
			expect.InRange(t, "their wait", time.Since(began), 0, 100*time.Millisecond)
		})
	}
}

func TestAWaitForAPermitCountsOnce(t *testing.T) {
	alone(t, limittest.Permits(1, time.Minute), func(t *testing.T, n *jatah.Node, jobs *jatah.Limiter) {
		jobs.Acquire(t.Context(), "k", 10*time.Second)
		timed, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		canceled, cancel := limittest.CancelAfter(t.Context(), 5*time.Second)
		defer cancel()
		head, behind, gone := waitBehind(timed, jobs), waitBehind(timed, jobs), waitBehind(canceled, jobs)
		limittest.WantOK(t, "a call without a deadline", waitBehind(t.Context(), jobs)())
		expect.Is(t, "the head", head().Err, context.DeadlineExceeded)
		expect.Is(t, "the call behind it", behind().Err, context.DeadlineExceeded)
		expect.Is(t, "a canceled call", gone().Err, context.Canceled)

		stats := n.Inspect().Stats().Limits[0]
		got := []uint64{stats.Allowed[jatah.SourceLocal], stats.Denied[jatah.SourceLocal]}
		expect.Equal(t, "allowed and denied", got, []uint64{2, 2})
		all, err := n.Inspect().Explain(t.Context(), inspect.ExplainQuery{Limit: "jobs", Key: "k"})
		expect.Is(t, "Explain", err, nil)
		expect.Equal(t, "denials in the explanation", all.Explanations[0].Denials, 2)
	})
}

func TestDoneIsClosedBeforeAPermitExpires(t *testing.T) {
	alone(t, limittest.Permits(1, time.Minute), func(t *testing.T, _ *jatah.Node, jobs *jatah.Limiter) {
		p, _ := jobs.Acquire(t.Context(), "k", 10*time.Second)
		began := time.Now()
		time.AfterFunc(8*time.Second, func() { p.Renew(t.Context(), 10*time.Second) })
		<-p.Done()
		expect.InRange(t, "told after", time.Since(began), 17*time.Second, 18*time.Second-1)
		_, d := jobs.Acquire(t.Context(), "k", 0)
		limittest.WantDenied(t, "the next Acquire", d, 0)
		expect.Equal(t, "a nil Permit has ended", hasEnded((*jatah.Permit)(nil)), true)
	})
}

func TestDoneIsClosedByAReleaseWhetherOrNotItWasCalledBefore(t *testing.T) {
	alone(t, limittest.Permits(1, time.Minute), func(t *testing.T, _ *jatah.Node, jobs *jatah.Limiter) {
		for _, asksFirst := range []bool{true, false} {
			p, _ := jobs.Acquire(t.Context(), "k", 0)
			if time.Sleep(time.Hour); asksFirst {
				expect.Equal(t, "ended before the release", hasEnded(p), false)
			}
			expect.Is(t, "Release", p.Release(t.Context()), nil)
			expect.Equal(t, "ended", hasEnded(p), true)
		}
	})
}

func TestDoneOfAHold(t *testing.T) {
	alone(t, limittest.Permits(9, time.Minute), func(t *testing.T, n *jatah.Node, jobs *jatah.Limiter) {
		permit := jatah.Request{Limiter: jobs, Key: "k", Cost: 1}
		tokens := jatah.Request{Limiter: testnode.Limit(t, n, limittest.Hourly("api", 9)), Key: "k", Cost: 1}
		for _, reqs := range [][]jatah.Request{{tokens}, {permit, tokens, permit}} {
			for _, asksFirst := range []bool{true, false} {
				hold, _ := n.Hold(t.Context(), reqs)
				if time.Sleep(5 * time.Minute); asksFirst {
					expect.Equal(t, "ended before Settle", hasEnded(hold), false)
				}
				expect.Is(t, "Settle", hold.Settle(t.Context(), nil), nil)
				expect.Equal(t, "ended", hasEnded(hold), true)
			}
		}
		expect.Equal(t, "a nil Hold has ended", hasEnded((*jatah.Hold)(nil)), true)

		hold, _ := n.Hold(t.Context(), []jatah.Request{permit})
		expect.Equal(t, "ended before Close", hasEnded(hold), false)
		expect.Is(t, "Close", n.Close(), nil)
		expect.Equal(t, "ended with its node", hasEnded(hold), true)
		_ = hold.Settle(t.Context(), nil)
	})
}
