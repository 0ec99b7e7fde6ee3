package stats

import (
	"iter"
	"sync"

	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/lib/topk"
)

// Rankings ages the top keys of all limits, and bounds their memory. A node may have 10,000 limits, of which few are in
// use, so a tick visits only those that were marked since the tick before. It visits all limits only when a step of the
// rankings ends. The zero value is ready.
type Rankings struct {
	mu     sync.Mutex
	marked []*Limit

	// Only the tick uses these.
	step  int64 // the number of the topk.Step in which all limits were last visited
	bytes int64 // the sum of Limit.topBytes
}

// MarkUsed makes the next tick visit the limit. Call it with each note in the limit's rankings, which begin to sample
// if they take many notes without a tick.
func (l *Limit) MarkUsed() {
	if !l.marked.Load() {
		l.rankings.mark(l)
	}
}

func (r *Rankings) mark(l *Limit) {
	if l.marked.Swap(true) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.marked = append(r.marked, l)
}

// Due reports whether a limit needs the next tick, as it does until its rankings have stopped sampling.
func (r *Rankings) Due() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.marked) > 0
}

// Tick advances the rankings that need it, and calls visit for their limits. If all rankings together take more than
// maxBytes, it restarts those of at least average size.
func (r *Rankings) Tick(all iter.Seq[*Limit], visit func(*Limit), maxBytes int64, now clock.Instant) {
	r.mu.Lock()
	marked := r.marked
	r.marked = nil
	r.mu.Unlock()
	for _, l := range marked {
		l.marked.Store(false)
	}
	advance := func(l *Limit) {
		l.Tick(now)
		r.bytes -= l.topBytes
		r.bytes += l.measure()
		visit(l)
	}
	if step := now.Periods(topk.Step); step != r.step {
		r.step, r.bytes = step, 0 // a removed limit no longer counts
		for l := range all {
			l.topBytes = 0
			advance(l)
		}
	} else {
		for _, l := range marked {
			advance(l)
		}
	}
	if r.bytes > maxBytes {
		r.shrink(all, maxBytes, now)
	}
}

// measure updates topBytes and returns it. It keeps the limit marked while a ranking samples.
func (l *Limit) measure() int64 {
	l.topBytes = 0
	for _, top := range l.tops() {
		l.topBytes += top.Bytes()
		if top.Sampling() {
			l.MarkUsed()
		}
	}
	return l.topBytes
}

func (r *Rankings) shrink(all iter.Seq[*Limit], maxBytes int64, now clock.Instant) {
	var bytes, inUse int64
	for l := range all {
		for _, top := range l.tops() {
			if n := top.Bytes(); n > 0 {
				bytes += n
				inUse++
			}
		}
	}
	r.bytes = 0
	for l := range all {
		for _, top := range l.tops() {
			if bytes > maxBytes && top.Bytes() >= bytes/inUse {
				top.Restart(now)
			}
		}
		r.bytes += l.measure()
	}
}

func (l *Limit) tops() [3]*topk.Recent {
	return [...]*topk.Recent{l.TopUsed, l.TopDenied, l.TopReturned}
}
