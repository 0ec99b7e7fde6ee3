package limits

import (
	"sync"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/quota"
	"github.com/jatah-io/jatah/hybrid/internal/stats"
	"github.com/jatah-io/jatah/internal/lib/clock"
	"github.com/jatah-io/jatah/internal/lib/costs"
	"github.com/jatah-io/jatah/internal/lib/lazymap"
	"github.com/jatah-io/jatah/internal/spec"
)

// Locality describes a limit's decisions on one node in the last 30 to 60 seconds.
type Locality struct {
	Limit     string // InlineLimits stands for all inline limits
	Decisions uint64
	Waits     [WaitCauses]Waits
}

// WaitCauses is the number of the causes that package hybrid tells apart.
const WaitCauses = 11

// Waits counts the decisions that waited for one cause, and describes the one with the largest cost.
type Waits struct {
	Count uint64
	Cost  int64
	Spec  *spec.Spec // with the quota that applied; do not modify it
	Quota quota.ID
	Costs *costs.Table // the listed costs, which Spec lacks
}

func (w *Waits) add(later Waits) {
	count := w.Count + later.Count
	if later.Count > 0 && later.Cost >= w.Cost {
		*w = later
	}
	w.Count = count
}

const localityPeriod = 30 * time.Second

// waitHistory holds a limit's waits in two periods, so that they are forgotten soon after their cause is gone.
// Local decisions never touch it. The zero value is ready.
type waitHistory struct {
	mu                sync.Mutex
	previous, current waitPeriod
}

type waitPeriod struct {
	decisionsBefore uint64             // the limit's counter when the period began
	waits           *[WaitCauses]Waits // nil until a decision waits
}

// RecordWait adds a decision that has waited for another node to the history of its limit.
func (def *Definition) RecordWait(cause int, cost int64) {
	l, defined := lazymap.Load(&def.Limiter.set.byName, def.Limiter.stats.Name) // inline limits share one entry
	if !defined {
		return
	}
	h := &l.waitHistory
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.current.waits == nil {
		h.current.waits = new([WaitCauses]Waits)
	}
	h.current.waits[cause].add(Waits{
		Count: 1, Cost: cost, Spec: &def.Spec.Spec, Quota: def.Quota, Costs: def.Limiter.Costs(),
	})
}

// tickLocality begins a new period in the histories of all limits, if it is due.
func (set *Set) tickLocality(now clock.Instant) {
	if now < set.localityPeriodEnd {
		return
	}
	set.localityPeriodEnd = now.Add(localityPeriod)
	for _, l := range lazymap.All(&set.byName) {
		h := &l.waitHistory
		h.mu.Lock()
		h.previous, h.current = h.current, waitPeriod{decisionsBefore: l.decisions()}
		h.mu.Unlock()
	}
}

func (l *Limiter) decisions() (n uint64) {
	for source := range stats.Sources {
		n += l.stats.Allowed[source].Load() + l.stats.Denied[source].Load()
	}
	return n
}

// Locality describes the named and inline limits that have had decisions lately, in no particular order.
func (set *Set) Locality() (all []Locality) {
	for name, l := range lazymap.All(&set.byName) {
		if IsReserved(name) && name != InlineLimits {
			continue
		}
		if recent := l.locality(); recent.Decisions > 0 {
			all = append(all, recent)
		}
	}
	return all
}

func (l *Limiter) locality() Locality {
	h := &l.waitHistory
	h.mu.Lock()
	defer h.mu.Unlock()
	recent := Locality{Limit: l.stats.Name, Decisions: l.decisions() - h.previous.decisionsBefore}
	for _, period := range []waitPeriod{h.previous, h.current} {
		if period.waits != nil {
			for cause, waits := range period.waits {
				recent.Waits[cause].add(waits)
			}
		}
	}
	return recent
}
