package hybrid

import (
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/hybrid/internal/stats"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/budget"
	"github.com/jatah-io/jatah/internal/costs"
	"github.com/jatah-io/jatah/internal/lazymap"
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

func (e tooManyInline) Error() string { return "jatah: " + e.Plain() }

// Plain is for package errtext.
func (tooManyInline) Plain() string {
	return fmt.Sprintf("requests have brought %d different limits or amounts in the last minute, "+
		"or as many as an 8th of max_memory holds; use fewer different amounts, or define limits under names",
		maxInline)
}

// inlineLimits are the limits that requests bring along. The name of such a limit is its definition.
// Forgetting one loses nothing, because each record names its own rule.
type inlineLimits struct {
	// recent has the limits by the text of the request. Several texts may mean the same limit.
	recent lazymap.Map[inlineKey, *recentLimit]
	// alive has the limits by name.
	// A forgotten limit lives on while a caller, credit, a debt or a permit points to it.
	alive   lazymap.Map[inlineKey, weak.Pointer[Limit]]
	mu      sync.Mutex // one change of the maps at a time
	bytes   int64      // that recent keeps in memory, at most
	sweptAt int64
	warned  bool // a refusal was logged since the last sweep
}

// inlineKey is a definition, or the quota that a request brings for a named limit: see Limit.With.
type inlineKey struct {
	text  string // the definition
	of    uint64 // family.serial of the quota's limit. A pointer would make look-ups allocate
	quota Quota
}

// recentLimit keeps a limit that a request has brought along, until it was idle from one sweep to the next.
type recentLimit struct {
	limit *Limit
	bytes int64 // its part of inlineLimits.bytes
	idle  atomic.Bool
}

func (r *recentLimit) use() *Limit {
	if r.idle.Load() { // a store in each request would make the cores fight for the cache line
		r.idle.Store(false)
	}
	return r.limit
}

// inlineBytes is about what an inline limit takes, with its wrapper. A long name stands for many rates or costs.
func inlineBytes(name inlineKey) int64 {
	const perQuota = 512 // its entry in variants
	size := 2048 + 32*len(name.text)
	if name.of != 0 {
		size += perQuota + 32*(len(name.quota.Plan)+len(name.quota.Rates))
	}
	return int64(size)
}

func (i *inlineLimits) find(name inlineKey) *Limit {
	p, _ := lazymap.Load(&i.alive, name)
	return p.Value()
}

// Wrapper returns what the function wrap of DefineInline or With has made. It is nil for any other handle.
func (l *Limit) Wrapper() any { return l.handle }

// FindInline returns the limit that DefineInline has lately returned for a text.
func (e *Engine) FindInline(text string) (*Limit, bool) {
	recent, ok := lazymap.Load(&e.inline.recent, inlineKey{text: text})
	if !ok {
		return nil, false
	}
	return recent.use(), true
}

// DefineInline returns a limit whose name is its definition. s is the result of ParseSpec for the text.
// The error wraps ErrSpec, or is ErrTooManyInline.
//
// If the limit is new, wrap makes the caller's own object for it. The limit keeps that object alive: see Wrapper.
func (e *Engine) DefineInline(text string, s spec.Spec, wrap func(*Limit) any) (*Limit, error) {
	e.inline.mu.Lock()
	defer e.inline.mu.Unlock()
	return e.keepInline(s.Name, inlineKey{text: text}, inlineKey{text: s.Name}, func() (*Limit, error) {
		return e.newInline(s, e.inlineCounts(), wrap)
	})
}

// keepInline finds or creates the limit of a name, and keeps it for the next request that is written in the same way.
// limit is for the log. The caller holds e.inline.mu.
func (e *Engine) keepInline(limit string, written, name inlineKey, create func() (*Limit, error)) (*Limit, error) {
	size := inlineBytes(name)
	full := lazymap.Len(&e.inline.recent) >= maxInline || e.inline.bytes+size > e.budget.ForInline()
	l := e.inline.find(name)
	if l == nil {
		if full {
			e.warnInlineFull(limit)
			return nil, ErrTooManyInline
		}
		var err error
		l, err = create()
		if err != nil {
			return nil, err
		}
		lazymap.Store(&e.inline.alive, name, weak.Make(l))
		// A permit may keep the limit long after its last request, so the limit counts until it is really gone.
		e.budget.Add(budget.Definitions, size)
		runtime.AddCleanup(l, func(b *budget.Budget) { b.Add(budget.Definitions, -size) }, e.budget)
	}
	if _, known := lazymap.Load(&e.inline.recent, written); !known && !full {
		lazymap.Store(&e.inline.recent, written, &recentLimit{limit: l, bytes: size})
		e.inline.bytes += size
	}
	return l, nil
}

// warnInlineFull logs the first refusal since the last sweep. The caller holds e.inline.mu.
func (e *Engine) warnInlineFull(refused string) {
	if e.inline.warned {
		return
	}
	e.inline.warned = true
	e.cfg.Logger.Warn("no room for new definitions in requests: find the caller that sends so many, "+
		"or define limits under names", "definitions", lazymap.Len(&e.inline.recent), "refused", refused)
}

// inlineCounts returns the counters that all inline limits share. Otherwise each would add series to the metrics.
func (e *Engine) inlineCounts() *stats.Limit {
	all, _ := e.Define(spec.Spec{Name: InlineLimits, Rate: bucket.Per(0, time.Second)}) // this definition is valid
	return all.stats
}

// PreviewInline is like DefineInline, but the engine keeps nothing of a limit that is new.
func (e *Engine) PreviewInline(s spec.Spec, wrap func(*Limit) any) (*Limit, error) {
	if l := e.inline.find(inlineKey{text: s.Name}); l != nil {
		return l, nil
	}
	return e.newInline(s, stats.NewLimit("", e.Now()), wrap)
}

func (e *Engine) newInline(s spec.Spec, counts *stats.Limit, wrap func(*Limit) any) (*Limit, error) {
	e.defining.Lock()
	defer e.defining.Unlock()
	if err := spec.Check(&s, nil, e.specOf); err != nil {
		return nil, err
	}
	l := e.newLimit(counts)
	l.costs.Store(costs.New(s.Costs))
	s.Costs = nil
	l.define(Quota{}, s)
	l.handle = wrap(l)
	return l, nil
}

// InlineHandles returns all inline limits that may still be in use, in no order.
func (e *Engine) InlineHandles() (limits []*Limit) {
	e.inline.mu.Lock()
	defer e.inline.mu.Unlock()
	for name, p := range lazymap.All(&e.inline.alive) {
		if l := p.Value(); l != nil && name.of == 0 {
			limits = append(limits, l)
		}
	}
	return limits
}

// InlineSpecs returns the definitions of InlineHandles.
func (e *Engine) InlineSpecs() (specs []spec.Spec) {
	for _, l := range e.InlineHandles() {
		specs = append(specs, l.Spec())
	}
	return specs
}

// tickInline forgets the idle limits and throttles that requests have brought along.
func (e *Engine) tickInline(now int64) {
	if now >= e.inline.sweptAt+inlineSweep {
		e.inline.sweep(now)
		e.throttles.sweep(e.budget)
	}
}

func (i *inlineLimits) sweep(now int64) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.sweptAt = now
	i.warned = false
	for text, recent := range lazymap.All(&i.recent) {
		if wasIdle := recent.idle.Swap(true); wasIdle {
			lazymap.Delete(&i.recent, text)
			i.bytes -= recent.bytes
		}
	}
	for name, p := range lazymap.All(&i.alive) {
		if p.Value() == nil {
			lazymap.Delete(&i.alive, name)
		}
	}
}
