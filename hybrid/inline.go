package hybrid

import (
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/puzpuzpuz/xsync/v4"

	"github.com/jatah-io/jatah/internal/budget"
)

// InlineLimits is the name under which statistics count all limits of DefineInline. No other limit can have it.
const InlineLimits = "(inline)"

const (
	// maxInline bounds the definitions that a node keeps for their next request.
	maxInline = 10_000
	// inlineSweep is the time between two sweeps. A sweep forgets the definitions that were idle since the last one.
	inlineSweep = int64(30 * time.Second)
)

// ErrTooManyInline says that a definition in a request has found no room. It wraps ErrOverflow.
var ErrTooManyInline error = tooManyInline{}

type tooManyInline struct{}

func (tooManyInline) Unwrap() error { return ErrOverflow }

func (tooManyInline) Error() string {
	return fmt.Sprintf("jatah: requests have brought %d different limits in the last minute, "+
		"or as many as an 8th of max_memory holds; use fewer different amounts, or define limits under names", maxInline)
}

// inlineLimits are the limits that requests bring along. The name of such a limit is its definition.
// Forgetting one loses nothing, because each record names its own rule.
type inlineLimits struct {
	recent *xsync.Map[string, *recentLimit] // by each spelling
	// A forgotten limit lives on while a caller, credit, a debt or a permit still points to it.
	alive   *xsync.Map[string, weak.Pointer[Limit]]
	mu      sync.Mutex // one change of the maps at a time
	bytes   int64      // that recent keeps in memory, at most
	sweptAt int64
	warned  bool // a refusal was logged since the last sweep
}

// recentLimit keeps a limit that a request has brought along, until it was idle from one sweep to the next.
type recentLimit struct {
	limit *Limit
	idle  atomic.Bool
}

func (r *recentLimit) use() *Limit {
	if r.idle.Load() {
		r.idle.Store(false)
	}
	return r.limit
}

// inlineBytes is about what an inline limit takes, with its handle. A long name stands for many rates or costs.
func inlineBytes(name string) int64 { return 2048 + 32*int64(len(name)) }

func (i *inlineLimits) init() {
	i.recent, i.alive = xsync.NewMap[string, *recentLimit](), xsync.NewMap[string, weak.Pointer[Limit]]()
}

func (i *inlineLimits) find(name string) *Limit {
	p, _ := i.alive.Load(name)
	return p.Value()
}

// FindInline returns the handle that DefineInline has lately returned for a text, or nil.
func (e *Engine) FindInline(text string) (handle any) {
	recent, ok := e.inline.recent.Load(text)
	if !ok {
		return nil
	}
	return recent.use().handle
}

// DefineInline returns the handle on a limit whose name is its definition. text is one spelling of that definition.
// wrap makes the handle if the limit is new. The error wraps ErrSpec, or is ErrTooManyInline.
func (e *Engine) DefineInline(text string, s Spec, wrap func(*Limit) any) (handle any, err error) {
	e.inline.mu.Lock()
	defer e.inline.mu.Unlock()
	l, size := e.inline.find(s.Name), inlineBytes(s.Name)
	full := e.inline.recent.Size() >= maxInline || e.inline.bytes+size > e.budget.ForInline()
	if l == nil {
		if full {
			if !e.inline.warned {
				e.inline.warned = true
				e.cfg.Logger.Warn("no room for new definitions in requests: find the caller that sends so many, "+
					"or define limits under names", "definitions", e.inline.recent.Size(), "refused", s.Name)
			}
			return nil, ErrTooManyInline
		}
		// All count together, or each definition would add series to the metrics.
		all, _ := e.Define(Spec{Name: InlineLimits}) // a limit without a rate is valid
		if l, err = e.newInline(s, all.stats); err != nil {
			return nil, err
		}
		l.handle = wrap(l)
		e.inline.alive.Store(s.Name, weak.Make(l))
		// A permit may keep the limit long after its last request, so the limit counts until it is really gone.
		e.budget.Add(budget.Definitions, size)
		runtime.AddCleanup(l, func(b *budget.Budget) { b.Add(budget.Definitions, -size) }, e.budget)
	}
	if _, known := e.inline.recent.Load(text); !known && !full {
		e.inline.recent.Store(text, &recentLimit{limit: l})
		e.inline.bytes += size
	}
	return l.handle, nil
}

// PreviewInline is like DefineInline, but the engine keeps nothing of a limit that is new.
func (e *Engine) PreviewInline(_ string, s Spec, wrap func(*Limit) any) (handle any, err error) {
	if l := e.inline.find(s.Name); l != nil {
		return l.handle, nil
	}
	counts := new(limitCounts)
	counts.init(e.Now())
	l, err := e.newInline(s, counts)
	if err != nil {
		return nil, err
	}
	return wrap(l), nil
}

func (e *Engine) newInline(s Spec, counts *limitCounts) (*Limit, error) {
	e.defining.Lock()
	defer e.defining.Unlock()
	if err := check(&s, nil, e.specOf); err != nil {
		return nil, err
	}
	l := e.newLimit(counts)
	l.define("", s)
	return l, nil
}

// InlineHandles returns the handles on all inline limits that may still be in use.
func (e *Engine) InlineHandles() (handles []any) {
	e.inline.mu.Lock()
	defer e.inline.mu.Unlock()
	for _, p := range e.inline.alive.Range {
		if l := p.Value(); l != nil {
			handles = append(handles, l.handle)
		}
	}
	return handles
}

// tickInline forgets the idle limits and throttles that requests have brought along.
func (e *Engine) tickInline(now int64) {
	if now >= e.inline.sweptAt+inlineSweep {
		e.inline.sweep(now)
		e.values.throttles.sweep(e.budget)
	}
}

func (i *inlineLimits) sweep(now int64) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.sweptAt, i.warned = now, false
	for text, s := range i.recent.Range {
		if s.idle.Swap(true) {
			i.recent.Delete(text)
			i.bytes -= inlineBytes(s.limit.Current().Name)
		}
	}
	for name, p := range i.alive.Range {
		if p.Value() == nil {
			i.alive.Delete(name)
		}
	}
}
