package hybrid

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

// A Miss is a request for a limit that does not exist, or for a plan that its limit lacks.
type Miss struct {
	limit string
	plan  string // quoted and shortened, because a client may have chosen it; "" if the limit does not exist
	At    time.Time
}

// String describes what is missing.
func (m Miss) String() string {
	if m.plan == "" {
		return fmt.Sprintf("the limit %q was removed or never defined", m.limit)
	}
	return fmt.Sprintf("the limit %q has no plan %s, so its default quota applies", m.limit, m.plan)
}

// Misses counts the misses of the middleware, and samples one a minute for each limit and kind. The engine holds them
// because a middleware may have nothing but the handle of a removed limit. It is safe for concurrent use.
type Misses struct {
	mu            sync.Mutex
	limits, plans uint64
	samples       []Miss
}

// Misses returns the node's misses.
func (e *Engine) Misses() *Misses { return &e.misses }

// Misses returns the misses of the limit's node.
func (l *Limit) Misses() *Misses { return &l.e.misses }

// Note counts a miss, and returns it if it is sampled. Only the plan may come from a client.
func (m *Misses) Note(limit, plan string) (miss Miss, sampled bool) {
	miss = Miss{limit: limit, At: time.Now()}
	m.mu.Lock()
	defer m.mu.Unlock()
	if plan == "" {
		m.limits++
	} else {
		m.plans++
	}
	same := func(s Miss) bool { return s.limit == limit && (s.plan == "") == (plan == "") }
	if i := slices.IndexFunc(m.samples, same); i >= 0 && miss.At.Sub(m.samples[i].At) < time.Minute {
		return Miss{}, false
	}
	if plan != "" {
		miss.plan = fmt.Sprintf("%.64q", plan)
	}
	m.samples = append(slices.DeleteFunc(m.samples, func(s Miss) bool { return same(s) || s.expired() }), miss)
	return miss, true
}

// Read returns the counts by kind, and the latest samples that are at most ten minutes old.
func (m *Misses) Read() (counts map[string]uint64, recent []Miss) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return map[string]uint64{"limit": m.limits, "plan": m.plans}, slices.DeleteFunc(slices.Clone(m.samples), Miss.expired)
}

func (m Miss) expired() bool { return time.Since(m.At) > 10*time.Minute }
