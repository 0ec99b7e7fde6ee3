package hybrid

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jatah-io/jatah/hybrid/internal/owner"
	"github.com/jatah-io/jatah/hybrid/spec"
	"github.com/jatah-io/jatah/internal/budget"
)

// Overflow says what a new key gets when all room is taken by keys that are not full. The zero value is OverflowDeny.
type Overflow uint8

// The answers to a new key without room.
const (
	OverflowDeny  Overflow = iota // refused, with ErrOverflow
	OverflowAllow                 // admitted, and not counted on any key
	numOverflows
)

// Overflows is the number of different choices, for tables indexed by Overflow.
const Overflows = int(numOverflows)

var overflows = spec.Enum{Kind: "overflow", Names: []string{OverflowDeny: "deny", OverflowAllow: "allow"}}

// String returns the name of the choice.
func (o Overflow) String() string { return overflows.Name(int(o)) }

// ParseOverflow reads "deny" or "allow".
func ParseOverflow(s string) (Overflow, error) {
	i, err := overflows.Parse(s)
	return Overflow(i), err
}

// MarshalText writes the name of the choice.
func (o Overflow) MarshalText() ([]byte, error) { return []byte(o.String()), nil }

// UnmarshalText reads what ParseOverflow reads.
func (o *Overflow) UnmarshalText(b []byte) (err error) {
	*o, err = ParseOverflow(string(b))
	return err
}

// overflowState is what a node knows of its lack of room.
type overflowState struct {
	lastAt   atomic.Int64 // when a key last found no room; 0: not lately
	loggedAt int64        // only the tick uses this and logged
	logged   bool

	evicting sync.Mutex // one caller makes room, and the others wait for it
	enforced search
	dryRun   search // it has a pause of its own, so that it does not hold back the other search

	hadDryRun     atomic.Bool // a limit was defined in dry run
	dryRunDropped atomic.Bool // since the last warning
	dryRunLogAt   int64       // the next warning is not due before; only the tick uses this

	refused   uint64 // replica.Store.Refused at the last warning; only the tick uses this and refusedAt
	refusedAt int64
}

// hasNews says that the tick has a lack of room to watch or to log.
func (o *overflowState) hasNews() bool { return o.lastAt.Load() != 0 || o.dryRunDropped.Load() }

// resumeSearches ends the pauses after searches in vain.
func (o *overflowState) resumeSearches() {
	o.enforced.retryAt.Store(0)
	o.dryRun.retryAt.Store(0)
}

// search paces the searches for room. Enforced limits have one, and limits in dry run have another.
type search struct {
	retryAt atomic.Int64 // a search was in vain, and nobody searches again before this time
}

// searchFor returns the search for the keys of a limit.
func (e *Engine) searchFor(limit string) *search {
	if e.inDryRun(limit) {
		return &e.overflow.dryRun
	}
	return &e.overflow.enforced
}

func (e *Engine) inDryRun(limit string) bool {
	if !e.overflow.hadDryRun.Load() {
		return false
	}
	s := e.specOf(limit)
	return s != nil && s.DryRun
}

// keepFull is how long the record of a full key stays, at owner and backup. A known key is cheaper than a new one.
const keepFull = int64(4 * time.Second)

// evictPerTick is about how many records a tick looks at, to find those of keys that are full again.
const evictPerTick = 20_000

// Bounds on the work that a new key causes in a full table.
const (
	evictPerSearch = 256 // records that one search looks at, about
	maxSearches    = 256
	searchPause    = int64(time.Millisecond) // the longest pause after a search in vain
)

// withEviction calls store, and evicts full keys for as long as store finds no room. It returns what store said last.
// The caller must hold no lock of a table.
func (e *Engine) withEviction(store func() bool) bool {
	if store() {
		return true
	}
	return e.evictUntil(&e.overflow.enforced, store)
}

// evictUntil is withEviction after the first call of store has failed.
func (e *Engine) evictUntil(s *search, store func() bool) bool {
	o := &e.overflow
	if e.Now() < s.retryAt.Load() {
		return false
	}
	o.evicting.Lock()
	defer o.evicting.Unlock()
	// Another caller may have made room meanwhile, so store comes first.
	// Callers without the lock may take the room that a search has made, so the loop tries again.
	for range maxSearches {
		if store() {
			return true
		}
		now := e.Now()
		if now < s.retryAt.Load() {
			break
		}
		if found := e.evict(s, now); !found {
			break
		}
	}
	return store()
}

// evict drops some keys that are full again, and says whether it found any. If not, the search pauses.
// For an enforced limit, it drops the keys of dry runs before it gives up.
func (e *Engine) evict(s *search, now int64) bool {
	e.failover.Evict(now, evictPerSearch)
	owned, ownedDue := e.owner.Store.Evict(now, evictPerSearch)
	split, splitDue := e.split.Store.Evict(now, evictPerSearch)
	if owned+split > 0 {
		return true
	}
	if s == &e.overflow.enforced {
		if dropped := e.dropDryRuns(); dropped {
			return true
		}
	}
	s.retryAt.Store(min(now+searchPause, ownedDue, splitDue))
	return false
}

// dropDryRuns forgets the keys that this node has of limits in dry run, and says whether it owned any.
// Permits stay, because their holders could not renew them otherwise.
func (e *Engine) dropDryRuns() (dropped bool) {
	if !e.overflow.hadDryRun.Load() {
		return false
	}
	for _, o := range []*owner.Owner{e.owner, e.split} {
		keys := map[string]int{}
		o.Store.Count(keys)
		for limit := range keys {
			if s := e.specOf(limit); s != nil && s.DryRun && s.Algorithm != spec.Concurrency {
				o.Store.Drop(limit, 0)
				dropped = true
				e.overflow.dryRunDropped.Store(true)
				e.markActive()
			}
		}
	}
	return dropped
}

// tickMemory evicts keys that have been full for a while, and logs a lack of room.
func (e *Engine) tickMemory(now int64) {
	// A pass takes a second. To look at all records in each tick would cost more than the decisions do.
	e.evictFull(now, max(1, int(time.Second/e.cfg.Tick)))
	e.failover.Evict(now-keepFull, evictPerTick)
	e.logRefusedPartitions(now)
	e.logDroppedDryRuns(now)
	e.logOverflow(now)
}

// evictFull evicts keys that have been full for the time keepFull. It needs so many calls to visit all partitions.
func (e *Engine) evictFull(now int64, calls int) {
	e.owner.Store.EvictSome(now, now-keepFull, evictPerTick, calls)
	e.split.Store.EvictSome(now, now-keepFull, evictPerTick, calls)
}

const (
	// warnEvery is the shortest time between two warnings of one kind.
	warnEvery = int64(time.Minute)
	// overflowEndsAfter is for how long all new keys must find room, before a lack of room counts as over.
	overflowEndsAfter = int64(10 * time.Second)
)

func (e *Engine) logRefusedPartitions(now int64) {
	o := &e.overflow
	refused := e.owner.Store.Rejected.Load()
	if refused == o.refused || now-o.refusedAt < warnEvery {
		return
	}
	o.refused, o.refusedAt = refused, now
	e.cfg.Logger.Warn("no room for more partitions: some keys have no backup, or are only in the state file of a "+
		"node that has left; start more nodes, or raise max_memory", "bytes", e.budget.Bytes())
}

func (e *Engine) logDroppedDryRuns(now int64) {
	o := &e.overflow
	if now < o.dryRunLogAt {
		return
	}
	if dropped := o.dryRunDropped.Swap(false); dropped {
		o.dryRunLogAt = now + warnEvery
		e.cfg.Logger.Warn("limits in dry run have forgotten their keys, because enforced limits need the room; " +
			"raise max_keys or max_memory")
	}
}

// logOverflow logs that new keys find no room, and that they do again.
func (e *Engine) logOverflow(now int64) {
	o := &e.overflow
	last := o.lastAt.Load()
	switch {
	case last == 0:
	case now-last >= overflowEndsAfter && !e.budget.Tight():
		o.lastAt.Store(0)
		if o.logged {
			e.cfg.Logger.Info("there is room for new keys again", "keys", e.budget.Keys(), "bytes", e.budget.Bytes())
		}
		o.logged = false
	case !o.logged && now-o.loggedAt >= warnEvery:
		o.logged, o.loggedAt = true, now
		m := e.Memory()
		e.cfg.Logger.Warn("no room for new keys: no stored key has refilled yet; raise max_keys or max_memory, "+
			"or find the client that sends so many keys", "overflow", e.cfg.Overflow.String(),
			"keys", m.Keys, "max_keys", m.MaxKeys, "bytes", m.Used, "max_memory", m.Limit)
	}
}

// Memory describes the memory that the keys of an engine use.
type Memory struct {
	Keys, MaxKeys int64             // keys owned here, and their bound; 0: none
	Used, Limit   int64             // bytes, and their bound; 0: none
	Parts         map[string]int64  // bytes by what they are for
	Overflowed    [Overflows]uint64 // requests of new keys that found no room, by what they got
	Full          bool              // a new key found no room in the last seconds
}

// Memory counts the memory of keys.
func (e *Engine) Memory() Memory {
	unbounded := func(n int64) int64 {
		if n == math.MaxInt64 {
			return 0
		}
		return n
	}
	b := e.budget
	m := Memory{Keys: b.Keys(), MaxKeys: unbounded(b.MaxKeys()), Used: b.Bytes(), Limit: unbounded(b.MaxBytes()),
		Parts: make(map[string]int64, budget.Parts), Full: e.overflow.lastAt.Load() != 0}
	for p := range budget.Part(budget.Parts) {
		m.Parts[p.String()] = b.Part(p)
	}
	for i := range m.Overflowed {
		m.Overflowed[i] = e.stats.Overflowed[i].Load()
	}
	return m
}
