package cli

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/jatah-io/jatah/internal/lib/errtext"
	"github.com/jatah-io/jatah/internal/lib/parallel"
)

const (
	// importWorkers is the number of calls in flight. Each waits for other nodes.
	importWorkers = 64
	// importAttempts lets a call outlast a failover.
	importAttempts   = 10
	progressInterval = 2 * time.Second
)

// inParallel calls send for each entry, and stops at the first error.
func inParallel[T any](ctx context.Context, all []T, send func(context.Context, T) error) error {
	return parallel.Each(ctx, importWorkers, len(all), func(ctx context.Context, i int) error { return send(ctx, all[i]) })
}

// progress counts the finished entries of an import, and reports their number at intervals.
type progress struct {
	total int

	mu       sync.Mutex // guards the rest
	log      io.Writer
	done     int
	reported time.Time
}

// record adds n entries. The calls of count run one at a time, so they may change counters and write to the log.
func (p *progress) record(n int, count func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	count()
	p.done += n
	if p.reported.IsZero() {
		p.reported = time.Now()
	}
	if time.Since(p.reported) >= progressInterval {
		p.reported = time.Now()
		fmt.Fprintf(p.log, "%d of %d\n", p.done, p.total)
	}
}

// stopped returns the error of an import that has ended early. No call of record may be running.
func (p *progress) stopped(cause error) error {
	return fmt.Errorf("stopped after %d of %d, and it is safe to repeat the import: %s",
		p.done, p.total, errtext.Message(cause))
}
