package clustertest

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/jatah-io/jatah"
	"github.com/jatah-io/jatah/internal/testkit/expect"
	"github.com/jatah-io/jatah/internal/testkit/scale"
)

// In a cluster, an impossible deadline fails on arrival or with the owner's first answer. A narrow miss may fail
// later, because denials can be a little old. A failed wait costs nothing, and all other waiters pass.
func TestDeadlinesInACluster(t *testing.T) {
	limit := jatah.Limit{Name: "api", Rate: jatah.PerSecond(10), Burst: 10}
	inCluster(t, scale.FirstSeed(), limit, 1, func(cc *checkedCluster) {
		cc.start(3)
		var all sync.WaitGroup
		var mu sync.Mutex
		var passed, late, lost int
		for i := range 60 { // the last would pass after 5 s
			h := cc.hosts[0]
			all.Go(func() {
				time.Sleep(ms(2 * i))
				ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
				defer cancel()
				came := cc.now()
				d := h.limiter().Wait(ctx, cc.keys[0], 1)
				mu.Lock()
				defer mu.Unlock()
				switch {
				case d.Err == nil:
					passed++
				case errors.Is(d.Err, jatah.ErrDeadline):
					late++
					took := cc.now() - came
					if took > ms(50) {
						lost++
					}
					if left := 2*time.Second - took; d.RetryAfter <= left-ms(1) {
						cc.problem("number %d was denied and told to come back in %v, with %v to wait",
							i, d.RetryAfter, left)
					}
				case !errors.Is(d.Err, context.DeadlineExceeded):
					cc.problem("number %d: %v", i, d.Err)
				}
			})
		}
		all.Wait()
		// 10 at once, 20 in two seconds.
		expect.InRange(cc.t, "waits that passed", passed, 28, 31)
		expect.InRange(cc.t, "waits that got ErrDeadline", late, 20, 60)
		if lost > 3 { // a balance may be 0.2 s old, which is two tokens
			cc.problem("%d were told late that they are too late", lost)
		}
	})
}

// A denial by fallback ends no wait. The waiters pass when the owner answers again.
func TestAnUnresponsiveOwnerDeniesNoDeadline(t *testing.T) {
	limit := jatah.Limit{Name: "api", Rate: jatah.PerSecond(1), Burst: 10, Fallback: jatah.FallbackDeny}
	inCluster(t, scale.FirstSeed(), limit, 1, func(cc *checkedCluster) {
		cc.start(3)
		owner := cc.owner(cc.keys[0])
		other := cc.others(owner)[0]
		cc.partition([]*host{other}, cc.others(other))
		time.Sleep(700 * time.Millisecond)
		var all sync.WaitGroup
		for i := range 5 {
			all.Go(func() {
				time.Sleep(ms(100 + i))
				ctx, cancel := context.WithTimeout(context.Background(), 2500*time.Millisecond)
				defer cancel()
				if d := other.limiter().Wait(ctx, cc.keys[0], 1); d.Err != nil {
					cc.problem("number %d: %+v, %v", i, d, d.Err)
				}
			})
		}
		time.Sleep(300 * time.Millisecond)
		if q := internal(other.limiter()).Handle().WaitedKeys(); q != 1 {
			cc.problem("%d queues while the owner is unresponsive, want one", q)
		}
		cc.heal()
		all.Wait()
	})
}
