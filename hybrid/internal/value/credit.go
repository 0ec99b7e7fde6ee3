package value

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/puzpuzpuz/xsync/v4"

	"github.com/jatah-io/jatah/internal/keyspace"
)

const (
	// BusyAfter is how many uses within a second make a counter busy. Quieter counters keep their exact answers.
	BusyAfter = 32
	// maxCounters bounds the memory, and the work of a tick. Further busy counters ask their owners.
	maxCounters = 4096
	idleAfter   = int64(5 * time.Second)
	// maxWant keeps sums far from an overflow.
	maxWant = 1 << 50
)

// Book has the credit that this node holds in busy counters of other owners. It is safe for concurrent use.
type Book struct {
	byKey *xsync.Map[string, *Counter]

	mu       sync.Mutex // guards the rest, and each Counter
	counters []*Counter
	lastID   uint64
}

// Counter is one busy counter. At most one request about its credit is under way.
type Counter struct {
	key    string
	credit atomic.Pointer[credit]
	spent  []Spent // what the owner has not acknowledged
	asking bool
	peak   int64 // the fading maximum of what was spent of one grant
	usedAt int64
}

// credit is one grant, as its holder sees it.
type credit struct {
	left                 atomic.Int64 // -1 after its return
	id                   uint64
	amount, value, bound int64
	until                int64
}

// NewBook returns a book without credit.
func NewBook() *Book { return &Book{byKey: xsync.NewMap[string, *Counter]()} }

// Find returns a busy counter, or nil.
func (b *Book) Find(key string) *Counter {
	c, _ := b.byKey.Load(key)
	return c
}

// Add makes a counter busy, if there is room.
func (b *Book) Add(key string, now int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.counters) < maxCounters && b.Find(key) == nil {
		c := &Counter{key: strings.Clone(key), usedAt: now}
		b.byKey.Store(c.key, c)
		b.counters = append(b.counters, c)
	}
}

// Spend decides an increment without a lock, if the credit allows that. value lacks what other nodes have added lately.
func (c *Counter) Spend(inc *keyspace.Increment, now int64) (value int64, added, ok bool) {
	x := c.credit.Load()
	if x == nil || x.bound != inc.Bound || now >= x.until {
		return 0, false, false
	}
	for {
		left := x.left.Load()
		value = x.value + x.amount - left
		if left < inc.N {
			return value, false, left >= 0 && inc.N > x.bound-value
		}
		if x.left.CompareAndSwap(left, left-inc.N) {
			return value + inc.N, true, true
		}
	}
}

// Report ends the credit of a counter, and lets r tell the owner. If r.Busy is set, r also asks for new credit.
// If Report returns true, the caller must send r, and then call Answered.
func (b *Book) Report(c *Counter, r *Request, now int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if c.asking {
		return false
	}
	if x := c.credit.Swap(nil); x != nil {
		spent := x.amount - x.left.Swap(-1)
		c.spent, c.peak = append(c.spent, Spent{x.id, spent}), min(max(spent, c.peak*3/4), maxWant)
	}
	if r.Busy.N > 0 {
		b.lastID++
		r.ID, r.Want, c.usedAt = b.lastID, 4*c.peak+BusyAfter*min(r.Busy.N, maxWant), now
	}
	r.Slot, r.Busy.Key, r.Spent = keyspace.Slot(c.key), c.key, c.spent
	c.asking = r.Want > 0 || len(r.Spent) > 0
	return c.asking
}

// Answered takes in the reply to a request that left at the time sent. A nil reply says that none came.
func (b *Book) Answered(c *Counter, r *Request, reply *Reply, sent int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	c.asking = false
	if reply == nil {
		const enough = 4 // the owner writes off older grants before it could hear of them
		if r.Want > 0 && len(c.spent) < enough {
			c.spent = append(c.spent, Spent{ID: r.ID})
		}
		return
	}
	c.spent = nil
	if reply.Life > 0 {
		x := &credit{id: r.ID, amount: reply.Amount, value: reply.Value, bound: r.Busy.Bound, until: sent + reply.Life}
		x.left.Store(x.amount)
		c.credit.Store(x)
	}
}

// Due forgets idle counters, and returns those that need a report. With all, that is each counter with credit.
func (b *Book) Due(now int64, all bool) (due []*Counter) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.counters = slices.DeleteFunc(b.counters, func(c *Counter) bool {
		x := c.credit.Load()
		idle := x == nil && !c.asking && now > c.usedAt+idleAfter
		if idle {
			c.asking = true // a caller that has just found the counter must not ask for credit
			b.byKey.Delete(c.key)
		} else if len(c.spent) > 0 || x != nil && (all || now >= x.until) {
			due = append(due, c)
		}
		return idle
	})
	return due
}
