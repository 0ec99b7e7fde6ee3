package demo

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/jatah-io/jatah/client"
	"github.com/jatah-io/jatah/internal/lib/chans"
)

// A caller sends requests for one key, one at a time and to each node in turn. It does not catch up after a delay, so a
// slow machine cannot push it over its limit.
type caller struct {
	group      string // under which its requests are recorded
	limit, key string
	perSecond  int // at most
}

// A record is one request and its outcome.
type record struct {
	Sent, Done time.Duration // since the cluster's epoch
	client.Decision
}

// byFallback reports whether the decision was made without the key's owner.
func (r *record) byFallback() bool { return r.Err == nil && r.Source != "local" && r.Source != "owner" }

// load runs the callers until during returns and all their requests are answered. It returns the records by group.
func (c *cluster) load(ctx context.Context, callers []caller, during func() error) (map[string][]record, error) {
	var (
		mu      sync.Mutex
		records = make(map[string][]record)
		wg      sync.WaitGroup
	)
	running, stop := context.WithCancel(ctx)
	for i, who := range callers {
		wg.Go(func() {
			interval := time.Second / time.Duration(who.perSecond)
			wait := rand.N(interval)
			for next := i; chans.SleepContext(running, wait) == nil; next++ {
				r := c.take(ctx, who.limit, who.key, next)
				mu.Lock()
				records[who.group] = append(records[who.group], r)
				mu.Unlock()
				wait = interval - (r.Done - r.Sent)
			}
		})
	}
	err := during()
	stop()
	wg.Wait()
	return records, err
}
