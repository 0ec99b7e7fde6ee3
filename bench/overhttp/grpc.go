package overhttp

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/jatah-io/jatah/bench/internal/driver"
	"github.com/jatah-io/jatah/bench/report"
	"github.com/jatah-io/jatah/internal/testkit/proc"
)

// rpc loads gubernator over gRPC, with as many callers as wrk has connections.
type rpc struct {
	of    *proc.Process
	calls []driver.Call
}

func newRPC(d driver.Gubernator, addr string, of *proc.Process, size, keys int) (*rpc, error) {
	client, err := d.Dial(addr)
	if err != nil {
		return nil, fmt.Errorf("overhttp: %w", err)
	}
	limit := driver.Limit{Name: "api", Tokens: 1_000_000_000, Per: time.Second}
	r := &rpc{of: of}
	for at := 0; at < keys; at += size {
		var batch []string
		for i := range size {
			batch = append(batch, keyName((at+i)%keys))
		}
		r.calls = append(r.calls, client.Prepare(limit, batch))
	}
	return r, nil
}

func (r *rpc) measure(ctx context.Context, length time.Duration) (measurement, error) {
	before, err := r.of.CPU()
	if err != nil {
		return measurement{}, err
	}
	var seen [connections]report.Histogram
	var failed [connections]error
	var wg sync.WaitGroup
	start := time.Now()
	for i := range connections {
		wg.Go(func() {
			unfinished := func() bool { return time.Since(start) < length || seen[i].Count() == 0 }
			for at := i; failed[i] == nil && unfinished(); at++ {
				sent := time.Now()
				failed[i] = expectAllowed(ctx, r.calls[at%len(r.calls)])
				seen[i].Add(time.Since(sent))
			}
		})
	}
	wg.Wait()
	took := time.Since(start)
	if err := errors.Join(failed[:]...); err != nil {
		return measurement{}, err
	}
	var all report.Histogram
	for i := range seen {
		all.Merge(&seen[i])
	}
	after, err := r.of.CPU()
	n := all.Count()
	return measurement{float64(n) / took.Seconds(), all.Quantile(0.5), all.Quantile(0.99),
		(after - before) / time.Duration(n)}, err
}

// expectAllowed sends a request, and fails if a key is denied.
func expectAllowed(ctx context.Context, call driver.Call) error {
	res, err := call(ctx)
	if err != nil {
		return fmt.Errorf("overhttp: %w", err)
	}
	if !res.Allowed {
		return errors.New("overhttp: gubernator denied a request")
	}
	return nil
}
