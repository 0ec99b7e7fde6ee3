package stats

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

// A Miss is a request for a limit that does not exist, or for a plan that its limit lacks. The log, the metrics
// and the doctor report it, because the name may be misspelled.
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

// Misses counts the misses of the middleware, and samples one a minute for each limit and kind. The engine holds it
// because a middleware may have nothing but the handle of a removed limit. It is safe for concurrent use.
type Misses struct {
	mu            sync.Mutex
	limits, plans uint64
	samples       []Miss
}

// Note counts a miss, and returns it if it is sampled. Only the plan may come from a client.
func (c *Misses) Note(limit, plan string) (miss Miss, sampled bool) {
	miss = Miss{limit: limit, At: time.Now()}
	c.mu.Lock()
	defer c.mu.Unlock()
	if plan == "" {
		c.limits++
	} else {
		c.plans++
	}
	same := func(s Miss) bool { return s.limit == limit && (s.plan == "") == (plan == "") }
	if i := slices.IndexFunc(c.samples, same); i >= 0 && miss.At.Sub(c.samples[i].At) < time.Minute {
		return Miss{}, false
	}
	if plan != "" {
		miss.plan = fmt.Sprintf("%.64q", plan)
	}
	c.samples = append(slices.DeleteFunc(c.samples, func(s Miss) bool { return same(s) || s.expired() }), miss)
	return miss, true
}

// Read returns the counts by kind, and the latest samples that are at most ten minutes old.
func (c *Misses) Read() (counts map[string]uint64, recent []Miss) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return map[string]uint64{"limit": c.limits, "plan": c.plans}, slices.DeleteFunc(slices.Clone(c.samples), Miss.expired)
}

func (m Miss) expired() bool { return time.Since(m.At) > 10*time.Minute }
