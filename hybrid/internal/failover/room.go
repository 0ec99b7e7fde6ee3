package failover

import (
	"sync"
	"unsafe"

	"github.com/jatah-io/jatah/bucket"
	"github.com/jatah-io/jatah/internal/lib/budget"
)

// size estimates the memory of a backlog, in bytes.
func size(key string) int64 {
	const besides = 136 // its places in a map and a queue, the data of its two states, and rounding
	return int64(unsafe.Sizeof(backlog{})) + besides + int64(len(key))
}

// allocate takes the bytes of a new backlog from the budget, or else from its spare bytes. Without those, a full node
// would deny active keys as soon as an owner is late.
func (t *Table) allocate(limit string, bytes int64) bool {
	if t.backlogs.Load() >= t.budget.MaxKeys() || t.holdsTooMuch(limit) {
		return false
	}
	if t.budget.Take(budget.Escrow, bytes) {
		return true
	}
	if t.bytes.Load()+bytes > t.budget.ForBacklog() {
		return false
	}
	t.budget.Add(budget.Escrow, bytes)
	return true
}

// holdsTooMuch reports whether a limit must leave the remaining room for backlogs to other limits. As with records, it
// may hold budget.Ratio times the free room. The spare bytes count as free.
func (t *Table) holdsTooMuch(limit string) bool {
	b, leave := t.budget, t.held.of(limit).Div(budget.Ratio)
	freeBytes := max(b.MaxBytes()-b.Bytes(), b.ForBacklog()-t.bytes.Load())
	return leave.Keys > b.MaxKeys()-t.backlogs.Load() || leave.Bytes > freeBytes
}

// count adds n backlogs like the given one, where n is 1 or -1, to the sums of the table.
func (t *Table) count(pending *backlog, n int64) {
	bytes := n * size(pending.key)
	t.backlogs.Add(n)
	t.bytes.Add(bytes)
	t.held.add(pending.policy.Limit, budget.Usage{Keys: n, Bytes: bytes})
}

// holdings has what the backlogs of each limit take.
type holdings struct {
	mu      sync.Mutex
	byLimit map[string]budget.Usage
}

func (h *holdings) of(limit string) budget.Usage {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.byLimit[limit]
}

func (h *holdings) add(limit string, u budget.Usage) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if u = u.Plus(h.byLimit[limit]); u.Keys == 0 {
		delete(h.byLimit, limit)
	} else {
		h.byLimit[limit] = u
	}
}

// shareMeters lets the shares of a partition use one meter for each way to divide a limit, because a meter is as large
// as a backlog. The zero value is empty.
type shareMeters struct {
	byDivision map[dividedMeter]*bucket.Meter
}

type dividedMeter struct {
	whole    *bucket.Meter
	k, nodes int
}

// maxShareMeters bounds a shareMeters, because each request may bring its own quota.
const maxShareMeters = 16

// divide returns one k-th of a limit. A slow rate is divided among the nodes even if k is 1, or adding 5/min to a limit
// of 20/h would let each node admit all 20.
func (c *shareMeters) divide(whole *bucket.Meter, k, nodes int) *bucket.Meter {
	key := dividedMeter{whole, k, nodes}
	if meter := c.byDivision[key]; meter != nil {
		return meter
	}
	meter := whole.Share(k, 0)
	if k == 1 {
		meter = whole.ShareSlowRates(nodes)
	}
	if c.byDivision == nil || len(c.byDivision) >= maxShareMeters {
		c.byDivision = map[dividedMeter]*bucket.Meter{}
	}
	c.byDivision[key] = meter
	return meter
}
