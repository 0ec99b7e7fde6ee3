package logging

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/internal/lib/chans"
)

const (
	// patience is how long a caller waits for its line. So a log that works keeps its order with the application's own
	// lines, and is complete if the process exits next. It is well below the default timeout of a forwarded request.
	patience     = 20 * time.Millisecond
	maxQueued    = 1000            // the length of a queue from which diagnostics are dropped
	drainTimeout = 3 * time.Second // how long Drain waits for a handler that writes nothing
)

// A queue runs the writes to one handler in order. Each write has a goroutine that waits for the previous write, so an
// empty queue has no goroutine, and needs no Close.
type queue struct {
	last    atomic.Pointer[chan struct{}] // closed when the latest write is done; nil if the queue is empty
	blocked atomic.Bool                   // a caller has waited in vain, so none waits until the queue is empty

	length, dropped, written atomic.Int64
}

// add queues a write, and returns a channel that is closed after it.
func (q *queue) add(write func()) <-chan struct{} {
	done := make(chan struct{})
	q.length.Add(1)
	previous := q.last.Swap(&done)
	if previous == nil {
		q.blocked.Store(false)
	}
	go func() {
		if previous != nil {
			<-*previous
		}
		write()
		q.length.Add(-1)
		q.last.CompareAndSwap(&done, nil)
		close(done)
	}()
	return done
}

// Handle writes a line as its kind requires.
func (h final) Handle(ctx context.Context, r slog.Record) error {
	switch {
	case h.kind == direct:
		h.write(ctx, r)
	case h.kind == diagnostic && h.queue.length.Load() >= maxQueued:
		h.queue.dropped.Add(1)
	default:
		r = r.Clone()
		if done := h.queue.add(func() { h.write(ctx, r) }); !h.queue.blocked.Load() {
			if !chans.Await(done, patience) {
				h.queue.blocked.Store(true)
			}
		}
	}
	return nil
}

// write calls the application's handler. It ignores errors, as [slog.Logger] does.
func (h final) write(ctx context.Context, r slog.Record) {
	_ = h.Handler.Handle(ctx, r)
	h.queue.written.Add(1)
	if lines := h.queue.dropped.Swap(0); lines > 0 {
		slog.New(h.Handler).Warn("the log was blocked, so some diagnostics were dropped", "lines", lines)
	}
}

// Await waits until the lines that are queued now have been written, or until ctx ends.
func Await(ctx context.Context, log *slog.Logger) {
	if done := handlerOf(log).queue.last.Load(); done != nil {
		chans.Receive(ctx, *done)
	}
}

// Drain calls writeLast after the queued lines, and waits for as long as the handler makes progress. If Drain gives up,
// it returns false, and the lines stay queued.
func Drain(log *slog.Logger, writeLast func()) bool {
	q := handlerOf(log).queue
	done := q.add(writeLast)
	for before := int64(-1); q.written.Load() != before; {
		before = q.written.Load()
		if chans.Await(done, drainTimeout) {
			return true
		}
	}
	return false
}
