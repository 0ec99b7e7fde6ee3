package process

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jatah-io/jatah/client"
)

// The numbers of the calls in TestABudgetHoldsThoughItsOwnerIsKilled.
const (
	budget         = 10_000
	estimate       = 50
	reservationTTL = 3 * time.Second
)

// spending adds up the answered commits. It is safe for concurrent use.
type spending struct {
	commits, denials atomic.Int64
	spent            atomic.Int64
	short            atomic.Int64 // tokens above the estimates
	late             atomic.Int64 // estimates that may have come back before their commit
}

// call reserves the estimate, and commits the cost. It calls work between the two.
func (s *spending) call(ctx context.Context, l *client.Limiter, key client.Key, cost int64, work func()) error {
	for {
		began := time.Now()
		r, d := l.Reserve(ctx, key, estimate, reservationTTL)
		switch {
		case d.Err != nil && ctx.Err() == nil: // a lost reservation ends after its ttl
			time.Sleep(100 * time.Millisecond)
			continue
		case d.Err != nil:
			return d.Err
		case !d.OK:
			s.denials.Add(1)
			return nil
		}
		work()
		if err := r.Commit(ctx, cost).Err; err != nil {
			return err
		}
		s.commits.Add(1)
		s.spent.Add(cost)
		s.short.Add(max(0, cost-estimate))
		if time.Since(began) >= reservationTTL {
			s.late.Add(min(cost, estimate))
		}
		return nil
	}
}

func TestABudgetHoldsThoughItsOwnerIsKilled(t *testing.T) {
	besideOthers(t)
	nodes := startCluster(t, 3, "--limit", "budget=10000/d,algorithm=anchored_window")
	key := client.Key{nodes[0].keyOf("budget", "n1")}
	pool := &http.Transport{MaxConnsPerHost: 64, MaxIdleConnsPerHost: 64, IdleConnTimeout: spareTime}
	defer pool.CloseIdleConnections()
	var limiters []*client.Limiter
	for range 30 { // each client begins at a random node
		c, err := client.New(client.Config{
			Addrs: []string{nodes[0].http, nodes[1].http, nodes[2].http}, HTTP: &http.Client{Transport: pool},
			Timeout: 10 * time.Second,
		})
		if err != nil {
			t.Fatal(err)
		}
		limiters = append(limiters, c.Limiter("budget"))
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	if _, d := limiters[0].Reserve(ctx, key, estimate, reservationTTL); !d.OK { // is never settled
		t.Fatalf("Reserve = %+v, want OK", d)
	}

	var s spending
	var admitted atomic.Int64
	var calls sync.WaitGroup
	for i := range 1000 {
		calls.Go(func() {
			err := s.call(ctx, limiters[i%len(limiters)], key, int64(5+i*31%76), func() {
				if admitted.Add(1) == budget/estimate/2 {
					nodes[0].kill()
				}
			})
			if err != nil {
				t.Errorf("call %d: %v", i, err)
			}
		})
	}
	calls.Wait()

	settled := func() (state client.State) {
		wait(t, "nothing being held", func() bool {
			var err error
			state, err = limiters[0].Peek(t.Context(), key)
			return err == nil && state.Held == 0
		})
		s.check(t, state)
		return state
	}
	settled()

	// The tokens that have come back are there for later calls, and no more than those.
	for s.spent.Load()+estimate <= budget {
		if err := s.call(ctx, limiters[0], key, estimate, func() {}); err != nil {
			t.Fatalf("after %d tokens: %v", s.spent.Load(), err)
		}
	}
	passed := func() { t.Error("a call passed beyond the budget") }
	if err := s.call(ctx, limiters[0], key, estimate, passed); err != nil {
		t.Fatal(err)
	}
	if settled().Owner == "n1" {
		t.Error("the owner was not killed")
	}
}

// check compares the commits with the budget, and with a key that holds nothing.
func (s *spending) check(t *testing.T, state client.State) {
	t.Helper()
	spent, short, late := s.spent.Load(), s.short.Load(), s.late.Load()
	t.Logf("%d commits of %d tokens, %d denials; the estimates fell short by %d, and %d came late",
		s.commits.Load(), spent, s.denials.Load(), short, late)
	if spent > budget+short+late {
		t.Errorf("%d tokens were spent of a budget of %d", spent, budget)
	}
	if state.Spent != spent {
		t.Errorf("the key has spent %d tokens, but the commits have %d", state.Spent, spent)
	}
}
